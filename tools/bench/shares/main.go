// Shares reads the execution traces of stores, and prints how much of a store's CPU time its busiest
// goroutines use, and how much is spent under its busiest locks. tools/bench/shares.sh describes the method.
// It is a module of its own, so that the reader of traces stays out of Shoal's.
package main

import (
	"bufio"
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/exp/trace"
)

func main() {
	checkout := flag.String("source", ".", "the checkout from which the stores' binary was built")
	top := flag.Int("top", 5, "the number of rows of each kind")
	flag.Parse()
	if flag.NArg() == 0 {
		fmt.Fprintln(os.Stderr, "usage: shares [-source DIR] [-top N] TRACE...")
		os.Exit(2)
	}
	if err := run(*checkout, *top, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// run prints the shares of the store that has used the most CPU time.
func run(checkout string, top int, traces []string) error {
	code, err := findSources(checkout)
	if err != nil {
		return err
	}
	busiest := newProfile()
	for _, name := range traces {
		p, err := readTrace(name, code)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if p.samples > busiest.samples {
			busiest = p
		}
	}
	if busiest.samples == 0 {
		return errors.New("the traces have no CPU samples: a CPU profile must run at the same time")
	}
	busiest.print(top)
	return nil
}

// profile counts the CPU samples of one store.
type profile struct {
	// samples does not include overhead, which counts those of Go's scheduler and of the measurement.
	samples, overhead int
	goroutines        map[trace.GoID]int
	locks             map[string]int
	// names counts the results of nameOf for each goroutine. The most frequent one is its name.
	names map[trace.GoID]map[string]int
}

func newProfile() *profile {
	return &profile{
		goroutines: map[trace.GoID]int{}, locks: map[string]int{}, names: map[trace.GoID]map[string]int{},
	}
}

func readTrace(name string, code *sources) (*profile, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()
	events, err := trace.NewReader(bufio.NewReader(file))
	if err != nil {
		return nil, err
	}
	for p := newProfile(); ; {
		e, err := events.ReadEvent()
		if errors.Is(err, io.EOF) {
			return p, nil
		}
		if err != nil {
			return nil, err
		}
		if e.Kind() == trace.EventStackSample {
			stack := slices.Collect(e.Stack().Frames())
			slices.Reverse(stack)
			p.add(e.Goroutine(), stack, code)
		}
	}
}

// add counts a sample. Its stack begins with the outermost call.
func (p *profile) add(g trace.GoID, stack []trace.StackFrame, code *sources) {
	if g == trace.NoGoroutine || slices.ContainsFunc(stack, isOverhead) {
		p.overhead++
		return
	}
	p.samples++
	p.goroutines[g]++
	if p.names[g] == nil {
		p.names[g] = map[string]int{}
	}
	p.names[g][nameOf(stack)]++
	for _, lock := range code.heldIn(stack) {
		p.locks[lock]++
	}
}

var overheads = []string{"runtime.schedule", "runtime.trace", "runtime.(*trace", "runtime/trace.", "runtime/pprof."}

func isOverhead(f trace.StackFrame) bool {
	return slices.ContainsFunc(overheads, func(prefix string) bool { return strings.HasPrefix(f.Func, prefix) })
}

// generic are parts of the names of functions that many kinds of goroutines begin with.
var generic = []string{
	"runtime.", "runtime/", "sync.", "grpc.", ".func", "wrap", "-fm", "Handler", "raftstore.serve", "watchedWorker",
}

// nameOf returns the outermost function that is not generic, or else the goroutine's own.
func nameOf(stack []trace.StackFrame) string {
	for _, f := range stack {
		if !slices.ContainsFunc(generic, func(part string) bool { return strings.Contains(f.Func, part) }) {
			return path.Base(f.Func)
		}
	}
	if len(stack) < 2 {
		return ""
	}
	return path.Base(stack[1].Func) // after runtime.goexit
}

// print lists the busiest goroutine of each function, and the busiest locks.
func (p *profile) print(top int) {
	fmt.Printf("%d samples, and %d of Go's scheduler and of the measurement\n", p.samples, p.overhead)
	busiest, all, count := map[string]int{}, map[string]int{}, map[string]int{}
	for g, n := range p.goroutines {
		name := largest(p.names[g], 1)[0]
		busiest[name], all[name], count[name] = max(busiest[name], n), all[name]+n, count[name]+1
	}
	share := func(n int) float64 { return float64(n) / float64(p.samples) }
	for _, name := range largest(busiest, top) {
		fmt.Printf("  goroutine  %.3f  %s (all %d: %.3f)\n", share(busiest[name]), name, count[name], share(all[name]))
	}
	for _, name := range largest(p.locks, top) {
		fmt.Printf("  lock       %.3f  %s\n", share(p.locks[name]), name)
	}
}

func largest(counts map[string]int, n int) []string {
	names := slices.SortedFunc(maps.Keys(counts), func(a, b string) int {
		return cmp.Or(counts[b]-counts[a], cmp.Compare(a, b))
	})
	return names[:min(n, len(names))]
}
