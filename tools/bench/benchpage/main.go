// Command benchpage prints the medians of the runs that tools/bench/benchmarks.sh has recorded. With -write,
// it also replaces the figures in docs/reference/benchmarks.md, and draws the chart.
package main

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/pingcap/errors"
)

const (
	pageFile  = "docs/reference/benchmarks.md"
	chartFile = "docs/reference/benchmarks.svg"
)

func main() {
	write := flag.Bool("write", false, "replace the figures of the manual below the current directory")
	flag.Parse()
	if flag.NArg() != 1 {
		fmt.Fprintln(os.Stderr, "Usage: benchpage [-write] RESULTS.jsonl")
		os.Exit(2)
	}
	all, err := readResults(flag.Arg(0))
	if err == nil {
		fmt.Print(all.summary())
	}
	if err == nil && *write {
		err = writeManual(".", all)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "Error:", err)
		os.Exit(1)
	}
}

func writeManual(root string, all results) error {
	for _, part := range []struct{ name, text string }{
		{"runs", all.method()},
		{"regions", all.table(manyRegions, cpuColumn)},
		{"postgresql", all.table(besidePostgreSQL, cpuColumn)},
		{"reads", all.table(reads, cpuColumn)},
		{"network", all.table(withNetwork, roundTripColumn)},
		{"etcd", all.table(besideEtcd, cpuColumn)},
	} {
		if err := rewrite(filepath.Join(root, pageFile), part.name, part.text); err != nil {
			return err
		}
	}
	return errors.WithStack(os.WriteFile(filepath.Join(root, chartFile), []byte(all.chart()), 0o644))
}

// markers returns the lines between which a page has the figures of a name.
func markers(name string) (begin, end string) {
	return "<!-- " + name + ": written by `make measure NAME=benchmarks` -->\n", "<!-- end of " + name + " -->\n"
}

func rewrite(page, name, figures string) error {
	text, err := os.ReadFile(page)
	if err != nil {
		return errors.WithStack(err)
	}
	begin, end := markers(name)
	before, rest, found := strings.Cut(string(text), begin)
	_, after, ended := strings.Cut(rest, end)
	if !found || !ended {
		return errors.Errorf("%s lacks the lines %q and %q", page, begin, end)
	}
	return errors.WithStack(os.WriteFile(page, []byte(before+begin+"\n"+figures+"\n"+end+after), 0o644))
}
