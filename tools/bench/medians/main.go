// Command medians prints the medians of the runs that tools/bench/benchmarks.sh has recorded.
package main

import (
	"fmt"
	"os"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "Usage: medians RESULTS.jsonl")
		os.Exit(2)
	}
	all, err := readResults(os.Args[1])
	if err != nil {
		fmt.Fprintln(os.Stderr, "Error:", err)
		os.Exit(1)
	}
	fmt.Print(all.summary())
}
