// Package storetest checks a store of your own against the rules of replica.LogStore, replica.StableStore or
// replica.SnapshotStore:
//
//	func TestStore(t *testing.T) {
//		h := storetest.Harness[*Store]{Open: func(dir string) (*Store, error) { return Open(dir + "/raft.db") }}
//		storetest.Log(t, h)
//		storetest.Stable(t, h)
//	}
//
// Each rule is a subtest, and a failure states the rule that is broken. The last subtests kill a process that
// writes to the store, and run a group of three hosts on it.
//
// Without Harness.Crash, these tests cannot see a missing fsync, because the operating system keeps the
// writes of a killed process. Package kv/engine/enginetest checks an engine for replica.Config.Data.
package storetest

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/debug"
	"testing"
	"time"

	"github.com/pingcap/errors"
)

// Harness opens the stores under test.
type Harness[S any] struct {
	// Open opens the store whose data are in a directory. The directory exists, and is empty for a new store.
	// To reopen a store, the tests close it and call Open with the same directory. They close a store by its
	// method Close, if it is an io.Closer. Several stores in different directories may be open at once.
	Open func(dir string) (S, error)
	// Crash is optional. It ends a store like a power failure, so that Open finds only what was durable, and
	// perhaps some later writes. The tests do not close the store afterwards.
	Crash func(store S) error
	// NoKill leaves out the rule that starts the test binary again as a child process. Set it for a store that
	// does not outlive its process.
	NoKill bool
}

// rule is a part of a contract, with its test.
type rule[S any] struct {
	name, text string
	test       func(*fixture[S])
}

// The rules with these names depend on the Harness.
const (
	crashRule = "Crash"
	killRule  = "Kill"
)

func run[S any](t *testing.T, kind string, h Harness[S], rules []rule[S]) {
	t.Helper()
	if h.Open == nil {
		t.Fatal("storetest.Harness needs Open")
	}
	t.Run(kind, func(t *testing.T) {
		for _, r := range rules {
			switch {
			case r.name == crashRule && h.Crash == nil:
				t.Log("without Harness.Crash, a missing fsync cannot be seen")
			case r.name == killRule && h.NoKill:
			default:
				t.Run(r.name, func(t *testing.T) {
					if err := r.check(t, h); err != nil {
						t.Error(err)
					}
				})
			}
		}
	})
}

// ruleTimeout is the time after which a store counts as blocked.
const ruleTimeout = 3 * time.Minute

// check tests the rule with a new store.
func (r *rule[S]) check(t *testing.T, h Harness[S]) (err error) {
	f := &fixture[S]{Harness: h, testName: t.Name(), root: os.Getenv(childVariable)}
	if f.root == "" {
		f.root = t.TempDir()
	}
	done := make(chan error, 1)
	go func() {
		failed := catch(func() {
			f.open()
			r.test(f)
		})
		if closed := catch(f.close); failed == nil {
			failed = closed
		}
		done <- failed
	}()
	select {
	case err = <-done:
	case <-time.After(ruleTimeout):
		err = errors.Errorf("a call has not returned after %v", ruleTimeout)
	}
	if err != nil {
		return errors.Errorf("the store breaks the rule %s: %s\n%v", r.name, r.text, err)
	}
	return nil
}

// failure is the panic with which a test ends.
type failure string

func failf(format string, args ...any) { panic(failure(fmt.Sprintf(format, args...))) }

// must ends the test after the error of a call.
func must(call string, err error) {
	if err != nil {
		failf("%s has returned an error: %v", call, err)
	}
}

// catch returns the failure of a test, or the panic of its store.
func catch(test func()) (err error) {
	defer func() {
		switch reason := recover().(type) {
		case nil:
		case failure:
			err = errors.New(string(reason))
		default:
			err = errors.Errorf("the store panics: %v\n%s", reason, debug.Stack())
		}
	}()
	test()
	return nil
}

// beside calls read again and again while write runs.
func beside(write, read func()) {
	written := make(chan error, 1)
	go func() { written <- catch(write) }()
	var err error
	for err == nil && len(written) == 0 {
		err = catch(read)
		time.Sleep(100 * time.Microsecond) // otherwise a store with one lock might never write
	}
	if failed := <-written; failed != nil {
		err = failed
	}
	if err != nil {
		failf("%v", err)
	}
}

// fixture is a store under test.
type fixture[S any] struct {
	Harness[S]
	testName, root string
	store          S
	opened         bool
}

func (f *fixture[S]) open() {
	dir := filepath.Join(f.root, "store")
	must("MkdirAll", os.MkdirAll(dir, 0o700))
	var err error
	f.store, err = f.Open(dir)
	must("Harness.Open", err)
	f.opened = true
}

func (f *fixture[S]) close() {
	c, closes := any(f.store).(io.Closer)
	opened := f.opened
	f.opened = false
	if opened && closes {
		must("Close", c.Close())
	}
}

func (f *fixture[S]) reopen() {
	f.close()
	f.open()
}

func (f *fixture[S]) crash() {
	f.opened = false
	must("Harness.Crash", f.Crash(f.store))
	f.open()
}

// pattern returns bytes that depend on the seed and on their position. They contain all values, also 0.
func pattern(seed uint64, size int) []byte {
	b := make([]byte, size)
	for i := range b {
		b[i] = byte(seed>>(8*(i%8))) + byte(i/8) + byte(i>>11)
	}
	return b
}

// overwrite changes all bytes of a buffer.
func overwrite(b []byte) {
	for i := range b {
		b[i] ^= 0xff
	}
}

// brief shows bytes of any length.
func brief(b []byte) string { return fmt.Sprintf("%d bytes [%x]", len(b), b[:min(len(b), 12)]) }
