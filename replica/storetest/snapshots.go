package storetest

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/shoal-kv/shoal/replica"
)

// Snapshots checks a replica.SnapshotStore.
func Snapshots[S replica.SnapshotStore](t *testing.T, h Harness[S]) {
	t.Helper()
	run(t, "SnapshotStore", h, snapshotRules[S]())
}

func snapshotRules[S replica.SnapshotStore]() []rule[S] {
	return []rule[S]{
		{"Absence", "Open fails for a missing snapshot, and Delete does not", func(f *fixture[S]) {
			expectSnapshots(f.store, nil, "absent")
			must("Delete", f.store.Delete("absent"))
		}},
		{"Content", "a snapshot has the bytes that were written, and Write does not keep its buffer", snapshotContent[S]},
		{"Uncommitted", "a snapshot is invisible before Commit, and after Abort", snapshotUncommitted[S]},
		{"Delete", "Delete removes exactly its snapshot", snapshotDelete[S]},
		{"Concurrency", "open writers and readers do not disturb other calls", snapshotConcurrency[S]},
		{"Reopen", "a store that is opened again has all committed snapshots", func(f *fixture[S]) {
			f.survive(f.reopen, snapshotStep(f), snapshotProgress(f))
		}},
		{crashRule, "a snapshot is durable when Commit returns, and a crash commits none", snapshotCrash[S]},
		{killRule, "a killed process leaves all committed snapshots, and no part of one", func(f *fixture[S]) {
			f.kill(snapshotStep(f), snapshotProgress(f))
		}},
		{"Hosts", hostsText, func(f *fixture[S]) {
			runHosts(f, func(c *replica.Config, s S) { c.Snapshots = s })
		}},
	}
}

// begin creates a snapshot, and writes the content in pieces from one buffer.
func begin(s replica.SnapshotStore, name string, content []byte) replica.SnapshotWriter {
	w, err := s.Create(name)
	must("Create", err)
	var buffer []byte
	for piece := range slices.Chunk(content, 300_000) {
		buffer = append(buffer[:0], piece...)
		n, err := w.Write(buffer)
		must("Write", err)
		if n != len(piece) {
			failf("Write has returned %d for %d bytes", n, len(piece))
		}
		overwrite(buffer)
	}
	return w
}

func commit(s replica.SnapshotStore, name string, content []byte) {
	must("Commit", begin(s, name, content).Commit())
}

func expectContent(r io.ReadCloser, name string, want []byte) {
	have, err := io.ReadAll(r)
	must("Read", err)
	must("Close of a reader", r.Close())
	if !bytes.Equal(have, want) {
		failf("the snapshot %s has %s, which differ from the written %s", name, brief(have), brief(want))
	}
}

// expectSnapshots compares all snapshots, and checks that others cannot be opened.
func expectSnapshots(s replica.SnapshotStore, want map[string][]byte, absent ...string) {
	names, err := s.List()
	must("List", err)
	slices.Sort(names)
	if wanted := slices.Sorted(maps.Keys(want)); !slices.Equal(names, wanted) {
		failf("List has returned %q instead of %q", names, wanted)
	}
	for _, name := range names {
		r, err := s.Open(name)
		must("Open", err)
		expectContent(r, name, want[name])
	}
	for _, name := range absent {
		if r, err := s.Open(name); err == nil {
			_ = r.Close()
			failf("Open(%q) has returned no error", name)
		}
	}
}

func snapshotContent[S replica.SnapshotStore](f *fixture[S]) {
	all := map[string][]byte{"empty": nil, "0": {0}, strings.Repeat("a-", 32): pattern(1, 9<<20)}
	for name, content := range all { // order-free: independent snapshots
		commit(f.store, name, content)
	}
	expectSnapshots(f.store, all)
}

func snapshotUncommitted[S replica.SnapshotStore](f *fixture[S]) {
	w := begin(f.store, "a", pattern(1, 1<<20))
	expectSnapshots(f.store, nil, "a")
	must("Abort", w.Abort())
	expectSnapshots(f.store, nil, "a")
	f.reopen()
	expectSnapshots(f.store, nil, "a")
}

func snapshotDelete[S replica.SnapshotStore](f *fixture[S]) {
	commit(f.store, "a", state(1))
	commit(f.store, "a-1", state(2))
	for range 2 {
		must("Delete", f.store.Delete("a"))
		expectSnapshots(f.store, map[string][]byte{"a-1": state(2)}, "a")
	}
}

func snapshotConcurrency[S replica.SnapshotStore](f *fixture[S]) {
	all := map[string][]byte{"read": pattern(1, 1<<20), "first": pattern(2, 1<<20), "second": pattern(3, 1<<20)}
	commit(f.store, "read", all["read"])
	commit(f.store, "old", state(1))
	whole, err := f.store.Open("read")
	must("Open", err)
	part, err := f.store.Open("read")
	must("Open", err)
	_, err = io.ReadFull(part, make([]byte, 100))
	must("Read", err)
	first, second := begin(f.store, "first", all["first"]), begin(f.store, "second", all["second"])
	must("Delete", f.store.Delete("old"))
	must("Commit", second.Commit())
	must("Close of a reader", part.Close())
	must("Commit", first.Commit())
	expectContent(whole, "read", all["read"])
	expectSnapshots(f.store, all)
	beside(func() {
		for n := range uint64(10) {
			snapshotStep(f)(n + 1)
		}
	}, func() {
		r, err := f.store.Open("read")
		must("Open", err)
		expectContent(r, "read", all["read"])
		_, err = f.store.List()
		must("List", err)
	})
}

func snapshotCrash[S replica.SnapshotStore](f *fixture[S]) {
	f.survive(func() {
		begin(f.store, "interrupted", pattern(1, 1<<20))
		f.crash()
	}, snapshotStep(f), snapshotProgress(f))
}

func numbered(n uint64) (name string, content []byte) {
	return fmt.Sprint("n-", n), pattern(n, 400_000)
}

func snapshotStep[S replica.SnapshotStore](f *fixture[S]) func(n uint64) {
	return func(n uint64) {
		name, content := numbered(n)
		commit(f.store, name, content)
	}
}

func snapshotProgress[S replica.SnapshotStore](f *fixture[S]) func() uint64 {
	return func() uint64 {
		names, err := f.store.List()
		must("List", err)
		want := make(map[string][]byte)
		for n := range uint64(len(names)) {
			name, content := numbered(n + 1)
			want[name] = content
		}
		expectSnapshots(f.store, want)
		return uint64(len(names))
	}
}
