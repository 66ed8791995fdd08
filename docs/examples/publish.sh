#!/usr/bin/env bash
# Publishes each line of standard input, a JSON object, as the payload of an event. Copy this file into your service.
#   publish.sh TOPIC [RUN] <payloads
# RUN is a name for this input: if the same input comes again under the same name, nothing is stored twice.
set -euo pipefail
shopt -s nullglob
topic=${1:?usage: publish.sh TOPIC [RUN] <payloads}
run=${2:-$(od -An -N8 -tx1 /dev/urandom | tr -d ' ')}
give_up_after=${GIVE_UP_AFTER:-60} # seconds in which no node has taken a batch
IFS=, read -ra nodes <<<"${ONCELOG_TARGETS:-http://localhost:8080,http://localhost:8081,http://localhost:8082}"

dir=$(mktemp -d)
trap 'rm -r "$dir"' EXIT
# Each event has its id before the first attempt: the run and the number of the line.
event="{\"topic\":\"$topic\",\"source\":\"my-service\",\"timestamp\":$(date +%s),\"event_id\":\"$run-"
LC_ALL=C awk -v event="$event" 'NR == 1 {sub(/^\357\273\277/, "")} /[^ \t\r]/ {print event NR "\",\"payload\":" $0 "}"}' |
	split -a 5 -l 1000 - "$dir/batch."

# send sends a batch to a node, and fails unless that has answered for each event.
send() {
	answer=$(curl -sSi --connect-timeout $((pause + 1)) --speed-time 15 "$2/publish/batch" -H 'Content-Type: application/x-ndjson' \
		-K <(printf 'header = "Authorization: Bearer %s"\n' "${ONCELOG_TOKEN:-}") ${ONCELOG_CA_FILE:+--cacert "$ONCELOG_CA_FILE"} \
		--data-binary "@$1" -w '\n%{http_code}') || true
	grep -E '^\{"status":"(stored|duplicate|refused|invalid)"' <<<"$answer" >"$dir/answers" || true
	[ "$(wc -l <"$dir/answers")" -eq "$(wc -l <"$1")" ]
}

node=$RANDOM status=0
for batch in "$dir"/batch.*; do
	pause=0 end=$((SECONDS + give_up_after))
	until send "$batch" "${nodes[node % ${#nodes[@]}]}"; do
		case ${answer##*$'\n'} in
		000 | 200 | 408 | 429 | 500 | 502 | 503 | 504 | 507) ;; # The events may be stored. Retrying is safe.
		*) echo "the node refuses everything: ${answer##*$'\r\n\r\n'}" >&2 && exit 1 ;;
		esac
		after=$(sed -n 's/^[Rr]etry-[Aa]fter: *\([0-9]*\).*/\1/p' <<<"$answer")
		((after > pause)) || after=$pause
		if ((SECONDS + after > end)); then
			echo "no node takes the events; later, run this with the same input: publish.sh $topic $run" >&2 && exit 1
		fi
		sleep "$after.$((RANDOM % 10))"
		((++pause, ++node))
	done
	# Events that are invalid, conflict, or were refused by a limit are shown with the response. All others are stored.
	paste "$dir/answers" "$batch" | grep -E $'^[^\t]*("status":"(invalid|refused)"|"conflict":true)' >&2 && status=1
done
exit $status
