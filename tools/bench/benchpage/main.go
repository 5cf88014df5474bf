// Command benchpage writes the figures of docs/reference/benchmarks.md from results of `shoal bench compare
// -o json`: those of several stores with a chart; or with -growth those of Shoal alone, for which one value
// after the other is increased. Each file can hold several results, one after the other. `make measure` calls
// it for the measurements compare and growth.
package main

import (
	"bytes"
	"encoding/json"
	stderrors "errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/cli/bench"
)

func main() {
	usage, run := "PAGE.md CHART.svg RESULT.json…", comparison
	args := os.Args[1:]
	if len(args) > 0 && args[0] == "-growth" {
		usage, run, args = "-growth PAGE.md RESULT.json…", growth, args[1:]
	}
	if len(args) < strings.Count(usage, ".") {
		fmt.Fprintln(os.Stderr, "Usage: benchpage", usage)
		os.Exit(2)
	}
	if err := run(args); err != nil {
		fmt.Fprintln(os.Stderr, "Error:", err)
		os.Exit(1)
	}
}

// comparison reads the names of the page, the chart and the results from args.
func comparison(args []string) error {
	results, err := read(args[2:])
	if err != nil {
		return err
	}
	rows := compared(results)
	if err := rewrite(args[0], "make measure NAME=compare", table(rows)); err != nil {
		return err
	}
	return errors.WithStack(os.WriteFile(args[1], []byte(draw(rows)), 0o644))
}

// read returns the results of all files.
func read(files []string) (all []bench.Comparison, err error) {
	for _, name := range files {
		text, err := os.ReadFile(name)
		if err != nil {
			return nil, errors.WithStack(err)
		}
		results := json.NewDecoder(bytes.NewReader(text))
		for {
			var r bench.Comparison
			if err := results.Decode(&r); stderrors.Is(err, io.EOF) {
				break
			} else if err != nil {
				return nil, errors.Annotate(err, name)
			}
			all = append(all, r)
		}
	}
	return all, nil
}

// compared returns the rows of all results. The reads of the two workloads differ, so those of transactions
// get another name.
func compared(results []bench.Comparison) (rows []bench.Compared) {
	for _, r := range results {
		for _, row := range r.Rows {
			if r.Workload == string(bench.TwoKeys) && row.Operation == "get" {
				row.Operation = "txn get"
			}
			rows = append(rows, row)
		}
	}
	return rows
}

// rewrite replaces the figures between the lines of a page that name the command which writes them.
func rewrite(page, command, figures string) error {
	text, err := os.ReadFile(page)
	if err != nil {
		return errors.WithStack(err)
	}
	begin, end := "<!-- figures: written by `"+command+"` -->\n", "<!-- end of figures -->\n"
	before, rest, found := strings.Cut(string(text), begin)
	_, after, ended := strings.Cut(rest, end)
	if !found || !ended {
		return errors.Errorf("%s lacks the lines %q and %q", page, begin, end)
	}
	return errors.WithStack(os.WriteFile(page, []byte(before+begin+figures+end+after), 0o644))
}

func table(rows []bench.Compared) string {
	var b strings.Builder
	b.WriteString("\n| | clients | store | per second | min–max | ratio | p50 ms | p99 ms | CPU µs | client | MiB |\n")
	b.WriteString("|---|--:|---|--:|--:|--:|--:|--:|--:|--:|--:|\n")
	last := ""
	for _, operation := range operations(rows) {
		for _, r := range rows {
			if r.Operation != operation {
				continue
			}
			clients := fmt.Sprint(r.Clients)
			if at := operation + clients; at == last {
				clients = ""
			} else {
				last = at
			}
			fmt.Fprintf(&b, "| %s | %s | %s | %.0f | %.0f–%.0f | %.2f | %.2f | %.2f | %.0f | %.0f | %d |\n", operation, clients, r.Peer,
				r.PerSecond, r.Least, r.Most, r.Ratio, r.P50/1000, r.P99/1000, r.Servers, r.Client, r.Memory>>20)
		}
	}
	return b.String() + "\n"
}

// operations returns the operations in the order of their first rows.
func operations(rows []bench.Compared) (names []string) {
	for _, r := range rows {
		if !slices.Contains(names, r.Operation) {
			names = append(names, r.Operation)
		}
	}
	return names
}
