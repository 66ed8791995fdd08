# Draws docs/expiring-keys.svg from the output of BenchmarkGrowthUndone and of BenchmarkGrowthOfANode, in that order.

FNR == 1 { run++ }

# Each line has the means of a tenth, so its point is in the middle of that tenth.
/million events:/ && tenths[run] < 10 {
	n = ++tenths[run]
	middle[run, n] = ($1 + events[run]) / 2
	events[run] = $1
	for (column = 4; column <= NF; column += 2)
		value[run, n, column] = $column
}

END {
	color[1] = "#c2571a"
	color[2] = "#2b50d6"
	print "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 800 460\" font-family=\"sans-serif\" font-size=\"13\" fill=\"#444\">"
	print "<title>A node with permanent keys and with keys that expire</title>"
	print "<rect width=\"800\" height=\"460\" fill=\"#fff\"/>"
	panel(50, 180, "Disk space, in MB", 4, 1000)
	panel(450, 180, "Files", 6, 750)
	panel(50, 410, "Memory, in MiB", 8, 125)
	panel(450, 410, "CPU time for an event, in µs", 10, 3)
	print "</svg>"
}

# panel draws one column of the output, with a grid line at each step.
function panel(left, bottom, title, column, step,    i, r, x, y, points) {
	printf "<text x=\"%d\" y=\"%d\" font-weight=\"bold\">%s</text>\n", left, bottom - 156, title
	for (i = 0; i <= 4; i++) {
		printf "<path d=\"M%d %dh320\" stroke=\"#ddd\"/>", left, bottom - 35 * i
		label(left - 6, bottom - 35 * i + 4, "end", "#444", i * step)
	}
	for (i = 0; i <= 5; i++)
		label(left + 64 * i, bottom + 18, "middle", "#444", events[2] * i / 5)
	label(left + 160, bottom + 38, "middle", "#444", "million events")
	for (r = 1; r <= 2; r++) {
		points = ""
		for (i = 1; i <= tenths[r]; i++) {
			x = left + 320 * middle[r, i] / events[2]
			y = bottom - 35 * value[r, i, column] / step
			points = points sprintf(" %.0f,%.1f", x, y)
		}
		printf "<polyline fill=\"none\" stroke=\"%s\" stroke-width=\"2\" points=\"%s\"/>\n", color[r], substr(points, 2)
		if (column != 4) # only the first panel names the lines
			continue
		if (r == 1)
			label(x + 6, y + 4, "start", color[r], "permanent keys")
		else
			label(x, y - 6, "end", color[r], "keys that expire")
	}
}

function label(x, y, anchor, fill, text) {
	printf "<text x=\"%d\" y=\"%d\" text-anchor=\"%s\" fill=\"%s\">%s</text>\n", x, y, anchor, fill, text
}
