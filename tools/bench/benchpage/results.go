package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/pingcap/errors"
)

// subject is what a run has measured.
type subject struct{ Load, System string }

// run is a line of the results. A figure that the run has not measured is 0.
type run struct {
	subject
	// Began identifies the call of benchmarks.sh.
	Began            int64
	Seconds, Clients float64
	Rate             float64
	P99              float64 `json:"p99_ms"`
	CPU              float64 `json:"cpu_us"`
	RoundTrip        float64 `json:"round_trip_ms"`
	// Raft is the work of all stores for one operation.
	Raft struct{ Messages, Frames, Entries, Syncs float64 }
}

// series has the runs of one subject.
type series []run

// results has a series for each subject, in the order of their first runs.
type results []series

// readResults keeps, for each subject, only the runs of the last call that has measured it. Earlier ones may
// be of another build.
func readResults(file string) (results, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, errors.WithStack(err)
	}
	defer f.Close()
	var all results
	for lines := json.NewDecoder(f); ; {
		var r run
		if err := lines.Decode(&r); err == io.EOF {
			return all, nil
		} else if err != nil {
			return nil, errors.Annotate(err, file)
		}
		switch i := all.index(r.subject); {
		case i < 0:
			all = append(all, series{r})
		case all[i][0].Began != r.Began:
			all[i] = series{r}
		default:
			all[i] = append(all[i], r)
		}
	}
}

func (all results) index(of subject) int {
	return slices.IndexFunc(all, func(s series) bool { return s[0].subject == of })
}

// of returns nil for a subject without runs.
func (all results) of(measured subject) series {
	if i := all.index(measured); i >= 0 {
		return all[i]
	}
	return nil
}

// A figure selects a value of a run.
type figure func(run) float64

func rate(r run) float64      { return r.Rate }
func p99(r run) float64       { return r.P99 }
func cpu(r run) float64       { return r.CPU }
func roundTrip(r run) float64 { return r.RoundTrip }
func messages(r run) float64  { return r.Raft.Messages }
func frames(r run) float64    { return r.Raft.Frames }
func entries(r run) float64   { return r.Raft.Entries }
func syncs(r run) float64     { return r.Raft.Syncs }

func (s series) sorted(of figure) (values []float64) {
	for _, r := range s {
		values = append(values, of(r))
	}
	slices.Sort(values)
	return values
}

// median returns 0 for a series without runs.
func (s series) median(of figure) float64 {
	values, n := s.sorted(of), len(s)
	if n == 0 {
		return 0
	}
	return (values[(n-1)/2] + values[n/2]) / 2
}

// summary lists all series, also those that the manual does not show.
func (all results) summary() string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "load\tsystem\truns\tper second\tratio\tto baseline\tp99 ms\tCPU µs\tround trip ms\t"+
		"messages\tframes\tentries\tsyncs\t")
	byLoad := func(a, b series) int { return strings.Compare(a[0].Load, b[0].Load) }
	for _, s := range slices.SortedStableFunc(slices.Values(all), byLoad) {
		own := s[0].subject
		toPeer := all.ratio(row{subject: own, peer: peerOf(own.Load)})
		toBaseline := all.ratio(row{subject: own, peer: subject{own.Load, "baseline"}})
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
