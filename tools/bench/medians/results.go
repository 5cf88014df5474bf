package main

import (
	"encoding/json"
	"io"
	"os"
	"slices"

	"github.com/pingcap/errors"
)

// subject is what a run has measured.
type subject struct{ Load, System string }

// run is a line of the results. A figure that the run has not measured is 0.
type run struct {
	subject
	// Began identifies the call of benchmarks.sh.
	Began     int64
	Rate      float64
	P99       float64 `json:"p99_ms"`
	CPU       float64 `json:"cpu_us"`
	RoundTrip float64 `json:"round_trip_ms"`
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
