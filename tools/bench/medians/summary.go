package main

import (
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
)

// summary is a table of all series.
func (all results) summary() string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "load\tsystem\truns\tper second\tratio\tto baseline\tp99 ms\tCPU µs\tround trip ms\t"+
		"messages\tframes\tentries\tsyncs\t")
	byLoad := func(a, b series) int { return strings.Compare(a[0].Load, b[0].Load) }
	for _, s := range slices.SortedStableFunc(slices.Values(all), byLoad) {
		own := s[0].subject
		toPeer, toBaseline := all.ratio(own, all.peerOf(own.Load)), all.ratio(own, subject{own.Load, "baseline"})
		fmt.Fprintf(w, "%s\t%s\t%d\t%s\t%s\t%s\t%s\t%s\t%s\t", own.Load, own.System, len(s), s.rates(), decimal(toPeer, 2),
			decimal(toBaseline, 2), decimal(s.median(p99), 1), decimal(s.median(cpu), 0), decimal(s.median(roundTrip), 1))
		for _, count := range []figure{messages, frames, entries, syncs} {
			fmt.Fprintf(w, "%s\t", decimal(s.median(count), 2))
		}
		fmt.Fprintln(w)
	}
	_ = w.Flush() // a Builder does not fail
	return b.String()
}

// peerOf returns what a load is compared with. A distant replica is compared with a near one.
func (all results) peerOf(load string) subject {
	switch postgreSQL := (subject{load, "postgresql"}); {
	case load == "bank-60ms":
		return subject{"bank-2ms", "shoal"}
	case all.of(postgreSQL) != nil:
		return postgreSQL
	}
	return subject{load, "etcd"}
}

// ratio returns one rate divided by another, or 0 if one of them has no runs.
func (all results) ratio(own, other subject) float64 {
	if all.of(other).median(rate) == 0 {
		return 0
	}
	return all.of(own).median(rate) / all.of(other).median(rate)
}

// rates returns the median rate, and in brackets the lowest and the highest.
func (s series) rates() string {
	all, digits := s.sorted(rate), 0
	if all[0] < 10 {
		digits = 2
	}
	return fmt.Sprintf("%.*f (%.*f–%.*f)", digits, s.median(rate), digits, all[0], digits, all[len(all)-1])
}

// decimal formats a figure, which is 0 if it was not measured.
func decimal(n float64, digits int) string {
	if n == 0 {
		return "–"
	}
	return fmt.Sprintf("%.*f", digits, n)
}
