package main

import (
	"fmt"
	"strings"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/cli/bench"
)

// growth reads the names of the page and the results from args. Each other point differs from the first point
// of the first result in one value.
func growth(args []string) error {
	results, err := read(args[1:])
	if err != nil {
		return err
	}
	points := pointsOf(results)
	if len(points) == 0 {
		return errors.New("there are no results")
	}
	return rewrite(args[0], "make measure NAME=growth", grown(points))
}

// point is the measurement for one setting.
type point struct {
	clients, valueSize, regions, keys int
	put, get                          bench.Compared
}

// pointsOf returns a point for each number of clients of each result.
func pointsOf(results []bench.Comparison) (points []*point) {
	for _, r := range results {
		own := map[int]*point{}
		for _, row := range r.Rows {
			p := own[row.Clients]
			if p == nil {
				p = &point{clients: row.Clients, valueSize: r.ValueSize, regions: r.Regions, keys: r.Keys}
				own[row.Clients], points = p, append(points, p)
			}
			if row.Operation == "put" {
				p.put = row
			} else {
				p.get = row
			}
		}
	}
	return points
}

func grown(points []*point) string {
	var b strings.Builder
	b.WriteString("\n| | puts per second | CPU µs | p99 ms | gets per second | CPU µs | p99 ms | MiB |\n|---|--:|--:|--:|--:|--:|--:|--:|\n")
	for _, p := range points {
		fmt.Fprintf(&b, "| %s | %.0f | %.1f | %.1f | %.0f | %.1f | %.1f | %d |\n", p.name(points[0]), p.put.PerSecond, p.put.Servers,
			p.put.P99/1000, p.get.PerSecond, p.get.Servers, p.get.P99/1000, max(p.put.Memory, p.get.Memory)>>20)
	}
	return b.String() + "\n"
}

// name describes how a point differs from the first one, whose name has all values.
func (p *point) name(first *point) string {
	var words []string
	say := func(n, usual int, unit string) {
		if p == first || n != usual {
			words = append(words, counted(n, unit))
		}
	}
	say(p.clients, first.clients, "client")
	say(p.valueSize, first.valueSize, "byte")
	say(p.regions, first.regions, "region")
	say(p.keys, first.keys, "key")
	return strings.Join(words, ", ")
}

// counted returns a number with commas between the thousands, and its unit.
func counted(n int, unit string) string {
	if n != 1 {
		unit += "s"
	}
	digits := fmt.Sprint(n)
	for at := len(digits) - 3; at > 0; at -= 3 {
		digits = digits[:at] + "," + digits[at:]
	}
	return digits + " " + unit
}
