package main

import (
	"fmt"
	"slices"
	"strings"
)

// missing replaces a figure that was not measured.
const missing = "–"

// column is the figure that a table has after the p99.
type column struct {
	title  string
	of     figure
	digits int
}

var (
	cpuColumn       = column{"CPU µs", cpu, 0}
	roundTripColumn = column{"round trip ms", roundTrip, 1}
)

// table has two figures in the cells of latencies and costs: Shoal's, and its peer's.
func (all results) table(rows []row, last column) string {
	var b strings.Builder
	fmt.Fprintf(&b, "| load | client and options | Shoal per second | peer | per second | ratio | p99 ms | %s |\n", last.title)
	b.WriteString("|---|---|--:|---|--:|--:|--:|--:|\n")
	for _, r := range rows {
		own, peer := all.of(r.subject), all.of(r.peer)
		both := func(of figure, digits int) string {
			return decimal(own.median(of), digits) + " / " + decimal(peer.median(of), digits)
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s | **%s** | %s | %s |\n", r.title, clientNames[r.System], own.rates(),
			peerNames[r.peer.System], peer.rates(), decimal(all.ratio(r), 2), both(p99, 1), both(last.of, last.digits))
	}
	return b.String()
}

// method states how many runs the figures rest on, so that a short trial cannot pass for a full measurement.
func (all results) method() string {
	var runs, seconds, clients []float64
	for _, r := range allRows {
		for _, s := range []series{all.of(r.subject), all.of(r.peer)} {
			if len(s) > 0 {
				runs = append(runs, float64(len(s)))
				seconds = append(seconds, s[0].Seconds)
				clients = append(clients, s[0].Clients)
			}
		}
	}
	return fmt.Sprintf("Each figure is the median of %s runs of %s s, with %s concurrent clients.\n",
		span(runs, " to ", whole), span(seconds, " to ", whole), span(clients, " to ", whole))
}

// rates returns the median rate, and in brackets the lowest and the highest.
func (s series) rates() string {
	if len(s) == 0 {
		return missing
	}
	return fmt.Sprintf("%s (%s)", perSecond(s.median(rate)), span(s.sorted(rate), "–", perSecond))
}

// span returns the least and the greatest value, or only one if they are equal.
func span(values []float64, separator string, format func(float64) string) string {
	if len(values) == 0 {
		return missing
	}
	ends := []string{format(slices.Min(values)), format(slices.Max(values))}
	return strings.Join(slices.Compact(ends), separator)
}

func whole(n float64) string { return decimal(n, 0) }

// perSecond formats a rate. A low one needs its fraction.
func perSecond(n float64) string {
	if n < 10 {
		return decimal(n, 2)
	}
	return whole(n)
}

// decimal formats a number with commas between the thousands.
func decimal(n float64, digits int) string {
	if n == 0 {
		return missing
	}
	text := fmt.Sprintf("%.*f", digits, n)
	integer, _, _ := strings.Cut(text, ".")
	for at := len(integer) - 3; at > 0; at -= 3 {
		text = text[:at] + "," + text[at:]
	}
	return text
}
