# Draws docs/key-cache.svg from the output of BenchmarkManyKeys.

/bytes per key, for a new event:/ {
	cache[++points] = $1
	reads[points] = $9
}

/bytes per key, in batches:/ {
	measured[points] = $7
	limited[points] = $7 * reads[points] > 3000 ? 3000 / reads[points] : $7
}

END {
	print "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 800 320\" font-family=\"sans-serif\" font-size=\"13\" fill=\"#444\">"
	print "<title>The rate of new events by the key cache per key</title>"
	print "<rect width=\"800\" height=\"320\" fill=\"#fff\"/>"
	print "<text x=\"70\" y=\"24\" font-weight=\"bold\">New events per second, in batches, with a billion keys</text>"
	split("1 3 10 30 100", thousands)
	for (i = 1; i in thousands; i++) {
		printf "<path d=\"M70 %.0fh700\" stroke=\"#ddd\"/>", y(1000 * thousands[i])
		printf "<text x=\"64\" y=\"%.0f\" text-anchor=\"end\">%d,000</text>\n", y(1000 * thousands[i]) + 4, thousands[i]
	}
	for (i = 1; i <= points; i++)
		printf "<text x=\"%.0f\" y=\"288\" text-anchor=\"middle\">%s</text>\n", x(cache[i]), cache[i]
	print "<text x=\"420\" y=\"310\" text-anchor=\"middle\">bytes of key cache per key</text>"
	line(limited, "#c2571a", "at most, with 3,000 IOPS (computed)")
	line(measured, "#2b50d6", "measured, with a fast disk")
	print "</svg>"
}

function x(bytes) { return 70 + 450 * bytes }
function y(rate) { return 270 - 100 * log(rate / 1000) / log(10) }

function line(rates, color, name,    i, all) {
	for (i = 1; i <= points; i++)
		all = all sprintf(" %.0f,%.0f", x(cache[i]), y(rates[i]))
	printf "<polyline fill=\"none\" stroke=\"%s\" stroke-width=\"2\" points=\"%s\"/>\n", color, substr(all, 2)
	printf "<text x=\"%.0f\" y=\"%.0f\" fill=\"%s\">%s</text>\n", x(cache[1]), y(rates[2]) - 24, color, name
}
