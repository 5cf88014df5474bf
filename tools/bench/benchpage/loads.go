package main

import (
	"fmt"
	"strings"

	"github.com/shoal-kv/shoal/cli/bench"
)

// loads reads the names of the page and the results from args. Each result is a load of its own, under which
// all stores are compared.
func loads(args []string) error {
	results, err := read(args[1:])
	if err != nil {
		return err
	}
	return rewrite(args[0], "make measure NAME=loads", loadTable(results))
}

func loadTable(results []bench.Comparison) string {
	var b strings.Builder
	b.WriteString("\n| | | store | per second | ratio | p99 ms | longest ms | CPU µs | MiB |\n|---|---|---|--:|--:|--:|--:|--:|--:|\n")
	for _, r := range results {
		load := loadName(&r)
		for _, row := range r.Rows {
			fmt.Fprintf(&b, "| %s | %s | %s | %.0f | %.2f | %.1f | %.0f | %.0f | %d |\n", load, row.Operation, row.Peer, row.PerSecond,
				row.Ratio, row.P99/1000, float64(row.Max)/1000, row.Servers, row.Memory>>20)
			load = ""
		}
	}
	return b.String() + "\n"
}

func loadName(r *bench.Comparison) string {
	name := counted(r.Keys, "key") + " of " + counted(r.ValueSize, "byte")
	if r.Regions > 1 {
		name += " in " + counted(r.Regions, "region")
	}
	return name
}
