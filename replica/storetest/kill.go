package storetest

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"time"
)

// The tests of durability make numbered steps from 1 on. step makes one durably, and progress checks that the
// store has whole steps, and returns their number.

// survive interrupts the store after each of a few steps.
func (f *fixture[S]) survive(interrupt func(), step func(n uint64), progress func() uint64) {
	for n := uint64(1); n <= 3; n++ {
		step(n)
		interrupt()
		if found := progress(); found != n {
			failf("%d writes have returned, but the store has the result of %d", n, found)
		}
	}
}

// childVariable is set in the child process, to the directory of its fixture.
const childVariable = "SHOAL_STORETEST_CHILD"

// kill lets child processes make steps, and kills each of them.
func (f *fixture[S]) kill(step func(n uint64), progress func() uint64) {
	if os.Getenv(childVariable) != "" {
		for n := progress() + 1; ; n++ {
			step(n)
			fmt.Fprintf(os.Stdout, "\ndone %d\n", n)
		}
	}
	for round := range 5 {
		f.close()
		done := f.killChild(time.Duration(round) * 700 * time.Microsecond)
		f.open()
		if found := progress(); found < done {
			failf("%d writes had returned before the kill, but the store has the result of %d", done, found)
		}
	}
}

// killChild runs this test in a child process, and kills it shortly after its third step. It returns the last
// step that the child has reported.
func (f *fixture[S]) killChild(delay time.Duration) (done uint64) {
	var only []string
	for name := range strings.SplitSeq(f.testName, "/") {
		only = append(only, "^"+regexp.QuoteMeta(name)+"$")
	}
	self, err := os.Executable()
	must("os.Executable", err)
	child := exec.Command(self, "-test.run="+strings.Join(only, "/"), "-test.timeout="+ruleTimeout.String())
	child.Env = append(os.Environ(), childVariable+"="+f.root)
	out, err := child.StdoutPipe()
	must("StdoutPipe", err)
	child.Stderr = child.Stdout
	must("the start of a child process", child.Start())
	var output bytes.Buffer
	steps := 0
	for lines := bufio.NewScanner(io.TeeReader(out, &output)); lines.Scan(); {
		if _, err := fmt.Sscanf(lines.Text(), "done %d", &done); err != nil {
			continue
		}
		steps++
		if steps == 3 {
			time.Sleep(delay)
			_ = child.Process.Kill() // it may have failed by now
		}
	}
	_ = child.Wait() // it was killed, or has failed
	if steps < 3 {
		failf("the child process has ended by itself:\n%s", output.String())
	}
	return done
}
