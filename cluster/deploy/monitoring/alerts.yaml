# "page" wakes someone up; "ticket" can wait until the morning. A runbook is a page in docs/ and a heading there.
groups:
  - name: oncelog
    rules:
      - alert: OncelogNoLeader
        # If all nodes of a cluster are down, it has no series. Series of the last days show that it existed.
        expr: >
          max by (job) (oncelog_raft_has_leader) == 0
          or 0 * group by (job) (present_over_time(oncelog_raft_has_leader[3d])) unless on (job) oncelog_raft_has_leader
          or absent_over_time(oncelog_raft_has_leader[3d])
        for: 30s
        labels: { severity: page }
        annotations:
          summary: Nothing can be stored, no node knows a leader
          do: Start the nodes that are down, each with its own data directory. Two of three are enough. With max-voters, "oncelog status" names the voters that are needed.
          runbook: troubleshooting.md#no-leader
      - alert: OncelogCopiesDiffer
        expr: increase(oncelog_cluster_digest_mismatches_total[10m]) > 0
        labels: { severity: page }
        annotations:
          summary: Two nodes have different data at the same log entry
          do: Run "oncelog verify --targets" with all nodes. Stop the node whose digest differs from the others, move its data directory away, and start it with an empty one.
          runbook: operations.md#verify-the-data
      - alert: OncelogRefusesEvents
        expr: max by (job, reason) (oncelog_cluster_refusing_events) == 1
        for: 30s
        labels: { severity: page }
        annotations:
          summary: Nothing can be stored, the log is {{ $labels.reason }}
          do: '"oncelog status" names the log that continues instead. If that is the wrong one, stop it and run "oncelog unfence".'
          runbook: troubleshooting.md#a-node-accepts-no-events
      - alert: OncelogSecondLog
        expr: oncelog_cluster_second_log == 1
        labels: { severity: page }
        annotations:
          summary: Two logs accept events that should be in one
          do: '"oncelog status" shows the other log, and the command that copies its events. Have all clients use one of the two.'
          runbook: recovery.md#which-log-yields
      - alert: OncelogLostChanges
        expr: max by (job) (oncelog_cluster_lost_changes) > 0
        labels: { severity: page }
        annotations:
          summary: Changes by people must be repeated, {{ $value }} in all
          do: '"oncelog status" lists erasures, revoked tokens and other changes from a related log. Repeat them, and then run "oncelog dismiss".'
          runbook: recovery.md#lost-changes
      # Holds have their own ratio, so that busy publishers can't hide them.
      - alert: OncelogPublishersTurnedAway
        expr: >
          sum by (job) (rate(oncelog_http_requests_total{path=~"/publish.*|/v1/logs|.*/_bulk",code=~"401|403|429|5.."}[5m]))
          / sum by (job) (rate(oncelog_http_requests_total{path=~"/publish.*|/v1/logs|.*/_bulk"}[5m])) > 0.01
          or sum by (job) (rate(oncelog_http_requests_total{path=~"/holds.*",code=~"401|403|429|5.."}[5m]))
          / sum by (job) (rate(oncelog_http_requests_total{path=~"/holds.*"}[5m])) > 0.01
          or sum by (job) (rate(oncelog_publish_events_total{outcome=~"not_applied|unknown"}[5m]))
          / sum by (job) (rate(oncelog_publish_events_total[5m])) > 0.01
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $value | humanizePercentage }} of publish requests, holds or events are not acknowledged"
          do: 'Check the status codes. 401: the token expired. 403: the token may not do this. 429: a node is overloaded. 503: there is no majority. 507: the disk is nearly full.'
          runbook: troubleshooting.md#a-client-gets-an-error
      # A stream gets 200 even if some of its lines are rejected, so its client may not notice.
      - alert: OncelogEventsRejected
        expr: sum by (job) (increase(oncelog_publish_events_total{outcome="invalid"}[1h])) > 0
        labels: { severity: ticket }
        annotations:
          summary: Invalid events were left out of requests that succeeded
          do: Search the nodes' journals for "an event was rejected", which names the client and the reason. Fix the publisher.
          runbook: troubleshooting.md#a-client-gets-an-error
      # A node reports a topic for a day after its last conflict. If your writers check versions in a topic, its
      # conflicts are normal: leave it out with {topic!="account"}.
      - alert: OncelogConflicts
        expr: max by (job, topic) (oncelog_publish_conflict_position)
        labels: { severity: ticket }
        annotations:
          summary: 'Events of the topic {{ $labels.topic }} were not stored, because their event_id was reused'
          do: '"oncelog get {{ $value | printf "%.0f" }}" shows a stored event whose event_id came again with another payload. Fix its publisher, and publish the missing events with new ids.'
          runbook: publish.md#what-conflict-means
      # These two also last for a day. If you expect them somewhere, leave that out, as in {by!="staging"}.
      - alert: OncelogRequestsRejected
        expr: >
          sum by (job, by, topic, reason) (oncelog_recent_rejections{reason=~"schema|limits|grant|invalid_event"}
          or oncelog_recent_rejections{reason="unauthenticated",by!="anybody"})
        labels: { severity: ticket }
        annotations:
          summary: 'Events from {{ $labels.by }}{{ with $labels.topic }} for the topic {{ . }}{{ end }} were rejected: {{ $labels.reason }}'
          do: '"oncelog status" shows where they come from, and "oncelog audit" shows who has changed a schema or a meter. Fix the cause, or replace an expired token, and publish the events again.'
          runbook: troubleshooting.md#events-are-missing
      - alert: OncelogUsageSkipped
        expr: max by (job, meter, reason) (oncelog_meter_skipped_position)
        labels: { severity: ticket }
        annotations:
          summary: 'The meter {{ $labels.meter }} could not measure some events: {{ $labels.reason }}'
          do: '"oncelog get {{ $value | printf "%.0f" }}" shows the latest one. Fix its publisher, and correct the bills with new events.'
          runbook: troubleshooting.md#events-are-missing
      # Senders of webhooks stop retrying soon, and some never retry. There may be only a few webhooks an hour.
      - alert: OncelogWebhooksTurnedAway
        expr: >
          sum by (job) (increase(oncelog_http_requests_total{path=~"/inbox/.*",code=~"4..|5.."}[1h]))
          / sum by (job) (increase(oncelog_http_requests_total{path=~"/inbox/.*"}[1h])) > 0.01
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the webhooks are rejected"
          do: The sender lists each delivery with its response. 401 usually means that sender and inbox have different secrets. Fix the cause, then redeliver the webhooks.
          runbook: troubleshooting.md#a-client-gets-an-error
      - alert: OncelogTokenExpires
        expr: min by (job) (oncelog_token_next_expiry_timestamp_seconds) - time() < 14 * 86400
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: A token expires in {{ $value | humanizeDuration }}
          do: '"oncelog token list" shows which one. Create a new token for its owner with "oncelog token create".'
          runbook: operations.md#renew-a-token-or-a-certificate
      - alert: OncelogCertificateExpires
        expr: oncelog_api_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "The certificate of {{ $labels.instance }}'s API expires in {{ $value | humanizeDuration }}"
          do: Replace the files that --api-cert-file and --api-key-file name. The node reloads them on its own.
          runbook: operations.md#renew-a-token-or-a-certificate
      # The nodes only report a problem after a minute of failures.
      - alert: OncelogBackupBehind
        expr: max by (job) (oncelog_backup_problem) == 1
        for: 4m
        labels: { severity: page }
        annotations:
          summary: The nodes can't copy their log to backup-to
          do: '"oncelog status" shows why. Until it works again, only the nodes have the newest changes.'
          runbook: backup.md#watch-the-backup
      - alert: OncelogBackupWarning
        expr: max by (job) (oncelog_backup_warning) == 1
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: The backups in backup-to need attention
          do: '"oncelog status" shows what to do. A restore may need extra steps until then.'
          runbook: backup.md#watch-the-backup
      # These two metrics exist only after "oncelog backup nightly" has run. Each node has only the reports that
      # reached it, so the latest of all nodes counts, including nodes that were lost in the last week.
      - alert: OncelogBackupFailed
        expr: >
          max by (job) (last_over_time(oncelog_backup_last_failure_timestamp_seconds[7d]))
          unless max by (job) (last_over_time(oncelog_backup_last_success_timestamp_seconds[7d]))
          > max by (job) (last_over_time(oncelog_backup_last_failure_timestamp_seconds[7d]))
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: The last nightly backup or its copy failed
          do: '"journalctl -u oncelog-backup" or the log of the Kubernetes job shows why. Fix the cause, and run the backup again.'
          runbook: backup.md#nightly-backups
      # 27 hours allow for a slow backup and for daylight saving time. Without abs, a clock that was far ahead
      # would hide missing backups. Nodes remember the last report, so a switch to backup-to must end the alert.
      - alert: OncelogBackupMissing
        expr: >
          abs(time() - max by (job) (last_over_time(oncelog_backup_last_success_timestamp_seconds[7d]))) > 27 * 3600
          unless on (job) oncelog_backup_copied_through
        labels: { severity: ticket }
        annotations:
          summary: "No nightly backup for {{ $value | humanizeDuration }}"
          do: Check that the timer or the CronJob is on, and that its token is valid. Then run the backup again.
          runbook: backup.md#nightly-backups
      # The two alerts above stay silent if no report ever arrives, as with a wrong address or token. A new
      # cluster has 27 hours for its first backup. Delete this rule if you save backups in another way.
      - alert: OncelogBackupNeverReported
        expr: >
          group by (job) (present_over_time(oncelog_raft_has_leader[1d] offset 27h))
          and on (job) oncelog_raft_has_leader
          unless on (job) oncelog_backup_copied_through
          unless on (job) present_over_time(oncelog_backup_last_success_timestamp_seconds[7d])
          unless on (job) present_over_time(oncelog_backup_last_failure_timestamp_seconds[7d])
        labels: { severity: ticket }
        annotations:
          summary: No node has heard of a nightly backup
          do: Turn the timer or the CronJob on. If it's on, its log shows why it can't reach the nodes.
          runbook: backup.md#nightly-backups
      # These metrics come from "oncelog export --report NAME", and work like those of backups.
      - alert: OncelogExportFailed
        expr: >
          max by (job, export) (last_over_time(oncelog_export_last_failure_timestamp_seconds{export!="continuous"}[7d]))
          unless max by (job, export) (last_over_time(oncelog_export_last_success_timestamp_seconds[7d]))
          > max by (job, export) (last_over_time(oncelog_export_last_failure_timestamp_seconds[7d]))
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "The export {{ $labels.export }} failed"
          do: '"journalctl -u oncelog-export" shows why, and how to continue. Fix it before retention removes the events.'
          runbook: export.md#when-an-export-stops
      # Three hours suit an hourly export.
      - alert: OncelogExportMissing
        expr: abs(time() - max by (job, export) (last_over_time(oncelog_export_last_success_timestamp_seconds{export!="continuous"}[7d]))) > 3 * 3600
        labels: { severity: ticket }
        annotations:
          summary: "The export {{ $labels.export }} hasn't succeeded for {{ $value | humanizeDuration }}"
          do: Check that its machine and its timer are running, and that its token is valid.
          runbook: export.md#hourly-exports
      # "oncelog backup continuous" reported each minute, up to 0.13.0. This alert keeps an upgrade from ending it in silence.
      - alert: OncelogContinuousBackupBehind
        expr: >
          abs(time() - (
            max by (job) (last_over_time(oncelog_export_last_success_timestamp_seconds{export="continuous"}[7d]))
            or min by (job) (min_over_time(oncelog_export_last_failure_timestamp_seconds{export="continuous"}[7d]))
          )) > 5 * 60
          unless on (job) oncelog_backup_copied_through
        labels: { severity: page }
        annotations:
          summary: "No events were copied to the bucket for {{ $value | humanizeDuration }}"
          do: 'Set backup-to on all nodes, because 0.14.0 has removed "oncelog backup continuous". Until then, only the nodes have the new events.'
          runbook: backup.md#let-the-nodes-back-themselves-up
      # Only you know which exports should exist. For each of them, add a rule like this one:
      # - { record: "oncelog:export_expected", expr: vector(1), labels: { job: orders, export: hourly } }
      - alert: OncelogExportNeverReported
        expr: >
          oncelog:export_expected
          unless on (job, export) present_over_time(oncelog_export_last_success_timestamp_seconds[7d])
          unless on (job, export) present_over_time(oncelog_export_last_failure_timestamp_seconds[7d])
        for: 3h
        labels: { severity: ticket }
        annotations:
          summary: "No node has heard of the export {{ $labels.export }}"
          do: Turn its timer on. If it's on, "journalctl -u oncelog-export" shows why it can't reach the nodes.
          runbook: export.md#hourly-exports
      - alert: OncelogNoSpare
        expr: oncelog_cluster_failure_tolerance == 0 and oncelog_cluster_voters >= 3 and oncelog_raft_is_leader == 1
        for: 3m
        labels: { severity: page }
        annotations:
          summary: One more failure stops writes
          do: '"oncelog status" names the node that is down or behind. Start it with its own data directory. If the node is permanently lost, replace it. With max-voters, any new node can take its vote.'
          runbook: operations.md#replace-a-dead-node
      - alert: OncelogDiskFilling
        expr: >
          predict_linear(oncelog_disk_free_bytes[6h], 3 * 86400) < oncelog_disk_reserve_bytes
          or oncelog_disk_free_bytes < 2 * 2^30
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} runs out of disk space within three days"
          do: Remove old events with "oncelog retention", or move the nodes to larger disks, one at a time.
          runbook: troubleshooting.md#the-disk-fills-up
      - alert: OncelogNodeDown
        expr: oncelog_cluster_node_up == 0 and on (job, instance) oncelog_raft_is_leader == 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.node }} is down"
          do: Start this node, or replace it.
          runbook: operations.md#replace-a-dead-node
      - alert: OncelogNodeBehind
        expr: >
          oncelog_cluster_lag_entries > 128 and on (job, instance) oncelog_raft_is_leader == 1
          unless oncelog_cluster_node_up == 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.node }} cannot keep up"
          do: Check this node's disk and network. Publishing slows down only if another node fails, too.
          runbook: troubleshooting.md#the-cluster-is-slow
      # A fault may come and go, so it needn't show in every sample.
      - alert: OncelogNodeSlow
        expr: avg_over_time(oncelog_node_slow[5m]) > 0.5
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} is slow, or can't reach another node"
          do: '"oncelog status" shows whether the cause is its disk, its CPU or the network. Fix it before another node fails.'
          runbook: troubleshooting.md#the-cluster-is-slow
      - alert: OncelogClockWrong
        expr: abs(oncelog_node_clock_offset_seconds) > 10
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from the other nodes' by {{ $value | humanizeDuration }}"
          do: Run NTP on it. While it leads, a clock that is ahead moves processed_at, and can close a month early.
          runbook: troubleshooting.md#a-clock-is-wrong
      - alert: OncelogKeysOverdue
        expr: max by (job) (oncelog_keys_overdue_seconds) > 0
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: "Keys have outlived keep-keys by {{ $value | humanizeDuration }}"
          do: '"oncelog status" names the topic and the cause, such as a sender whose clock is ahead. Overdue keys take memory and disk space.'
          runbook: retention.md#when-keys-expire
      # With "for: 1d", each restart of a single node would begin a new day.
      - alert: OncelogRetentionPaused
        expr: >
          max by (job) (oncelog_retention_paused_rules) > 0
          and max by (job) (max_over_time(oncelog_retention_paused_rules[2h] offset 1d)) > 0
        labels: { severity: ticket }
        annotations:
          summary: Events, keys or rows have stopped expiring since a restore
          do: Check the rules with "oncelog retention", and then run "oncelog retention confirm".
          runbook: recovery.md#after-a-restore
      - alert: OncelogConsumerBehind
        expr: >
          time() - max by (job, consumer) (oncelog_consumer_oldest_timestamp_seconds and on (job, instance) oncelog_raft_is_leader == 1) > 600
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "An event has waited for the consumer {{ $labels.consumer }} for {{ $value | humanizeDuration }}"
          do: '"oncelog consumers show {{ $labels.consumer }}" lists its workers and the events that keep failing. Start more workers, or fix the cause of the failures.'
          runbook: troubleshooting.md#a-consumer-falls-behind
      # A series that began less than 10 minutes ago has no value at that offset, so a new consumer raises no alert early.
      - alert: OncelogConsumerFailing
        expr: >
          max by (job, consumer) (min_over_time(oncelog_consumer_failing_events[10m]) > 0
          and oncelog_consumer_failing_events offset 10m and on (job, instance) oncelog_raft_is_leader == 1)
        labels: { severity: ticket }
        annotations:
          summary: "Events of the consumer {{ $labels.consumer }} keep failing"
          do: '"oncelog consumers show {{ $labels.consumer }}" lists the events with their reasons. Fix the cause: the consumer keeps retrying them.'
          runbook: troubleshooting.md#events-keep-failing
      - alert: OncelogDeadLetters
        expr: max by (job, consumer) (oncelog_consumer_dead_letters and on (job, instance) oncelog_raft_is_leader == 1) > 0
        labels: { severity: ticket }
        annotations:
          summary: "The consumer {{ $labels.consumer }} has dead letters"
          do: '"oncelog consumers dead {{ $labels.consumer }}" lists them with their reasons. Fix the cause, and run "oncelog consumers dead retry {{ $labels.consumer }} --all", or remove them.'
          runbook: troubleshooting.md#a-consumer-has-dead-letters
      - alert: OncelogConsumerBlocked
        expr: max by (job, consumer) (oncelog_consumer_blocked and on (job, instance) oncelog_raft_is_leader == 1) == 1
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "The consumer {{ $labels.consumer }} hands out no more events"
          do: 'It has too many dead letters, or retention has removed its next events. "oncelog status" shows which, and what to run.'
          runbook: troubleshooting.md#a-consumer-falls-behind
      # The alert lasts for a day. increase() would miss a grant that is skipped before a new meter's first
      # scrape, and would fire again when a node replays its log.
      - alert: OncelogGrantSkipped
        expr: >
          max by (job, meter) (oncelog_meter_skipped_grants_total) > 0
          unless max by (job, meter) (oncelog_meter_skipped_grants_total)
          == max by (job, meter) (max_over_time(oncelog_meter_skipped_grants_total[1h] offset 1d))
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "A stored grant is missing from the balances of {{ $labels.meter }}"
          do: A customer may have paid for it. The nodes' output has its position and the reason. Publish a correct grant with a new event_id.
          runbook: balances.md#a-grant-was-skipped
      - alert: OncelogSlowDisk
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(oncelog_raft_log_write_duration_seconds_bucket[5m]))) > 0.1
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "One disk write in 100 takes {{ $value | humanizeDuration }} or longer on {{ $labels.instance }}"
          do: Run "iostat -x 1" there. Either another program uses the disk, or the disk is too slow.
          runbook: troubleshooting.md#the-cluster-is-slow
      - alert: OncelogMemoryShort
        # A small key cache only matters if its reads take half of the time. Nodes before 0.11.0 don't report that.
        expr: >-
          oncelog_store_memory_short == 1 unless (oncelog_store_memory_short{setting="key-cache-mib"}
          and ignoring (setting) rate(oncelog_store_key_cache_wait_seconds_total[10m]) < 0.5)
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} is slower because {{ $labels.setting }} is too small"
          do: Run "oncelog status", raise the setting, and restart the nodes one at a time.
          runbook: large-logs.md#if-memory-is-short
      - alert: OncelogLeaderUnsteady
        expr: max by (job) (increase(oncelog_raft_leader_changes_total[15m])) > 3
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: The leader keeps changing
          do: The machines lack CPU time, or the network between them is unreliable. Try "--raft-profile slow" on all nodes.
          runbook: troubleshooting.md#no-leader
  # These need "oncelog relay --metrics-addr", with one job for each outbox.
  - name: oncelog-relay
    rules:
      - alert: OncelogRelayDown
        # A relay that can't read its database has no gauges either.
        expr: >
          group by (job) (present_over_time(oncelog_relay_sent_rows_total[3d]))
          unless on (job) oncelog_relay_waiting_rows
        for: 2m
        labels: { severity: page }
        annotations:
          summary: No relay of {{ $labels.job }} is running and connected to its database
          do: Run "journalctl -u oncelog-relay" for the reason. The rows wait in the outbox until a relay is back.
          runbook: outbox.md#when-rows-wait
      - alert: OncelogRelayLate
        expr: max by (job) (oncelog_relay_oldest_waiting_seconds) > 60
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "A row of {{ $labels.job }} has waited for {{ $value | humanizeDuration }}"
          do: The relay's output names what it waits for.
          runbook: outbox.md#when-rows-wait
      - alert: OncelogRelayErrors
        expr: max by (job) (oncelog_relay_error_rows) > 0
        labels: { severity: ticket }
        annotations:
          summary: "Rows of {{ $labels.job }} are set aside, {{ $value }} in all"
          do: '"oncelog relay status" shows the reasons. Correct each row and set its error to NULL, or delete it.'
          runbook: outbox.md#rows-with-errors
