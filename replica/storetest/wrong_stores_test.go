package storetest

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica"
)

// content is all that a memory has stored. A shallow copy of its maps is independent.
type content struct {
	logs      model
	values    map[string][]byte
	snapshots map[string][]byte
}

func (c content) clone() content {
	return content{maps.Clone(c.logs), maps.Clone(c.values), maps.Clone(c.snapshots)}
}

// memory implements all three stores. It is correct unless it has a fault.
type memory struct {
	fault string
	mu    sync.Mutex
	content
	durable content
}

func harness(fault string) Harness[*memory] {
	var dirs sync.Map
	return Harness[*memory]{
		NoKill: true,
		Open: func(dir string) (*memory, error) {
			empty := content{model{}, map[string][]byte{}, map[string][]byte{}}
			m, _ := dirs.LoadOrStore(dir, &memory{fault: fault, content: empty, durable: empty.clone()})
			return m.(*memory), nil
		},
		Crash: func(m *memory) error {
			m.content = m.durable.clone()
			return nil
		},
	}
}

func (m *memory) lock() (unlock func()) {
	m.mu.Lock()
	return m.mu.Unlock
}

func (m *memory) sync() {
	if m.fault != "never syncs" {
		m.durable = m.clone()
	}
}

// Write also checks what the host promises to a store.
func (m *memory) Write(updates []update, sync bool) error {
	defer m.lock()()
	if m.fault != "keeps buffers" {
		updates = cloneUpdates(updates)
	}
	for _, u := range updates {
		old := m.logs[u.Log]
		m.distort(&u)
		m.logs.apply(&u)
		l := m.logs[u.Log]
		if s := l.describe(); s.Last > 0 && s.Last-s.First+1 != uint64(len(l.entries)) || len(u.State) >= 100 {
			return errors.New("the update breaks the host's promises")
		}
		if m.fault == "keeps the old suffix" && len(u.Entries) > 0 && !u.Reset && !u.Destroy {
			l.entries = append(l.entries, old.read(l.describe().Last+1, noLimit, noLimit)...)
			m.logs[u.Log] = l
		}
	}
	if sync {
		m.sync()
	}
	return nil
}

func (m *memory) distort(u *update) {
	switch {
	case m.fault == "compacts one too many" && u.CompactTo > 0:
		u.CompactTo++
	case m.fault == "resets the state too" && u.Reset:
		u.Destroy = true
	case m.fault == "destroys last" && u.Destroy:
		u.State, u.Entries = nil, nil
	case m.fault == "cuts large entries":
		for i, e := range u.Entries {
			u.Entries[i].Data = e.Data[:min(len(e.Data), 4<<20)]
		}
	}
}

func (m *memory) Entries(log, lo, hi, maxBytes uint64) ([]replica.LogEntry, error) {
	defer m.lock()()
	if m.fault == "ignores maxBytes" {
		maxBytes = noLimit
	}
	return cloneEntries(m.logs[log].read(lo, hi, maxBytes)), nil
}

func (m *memory) State(log uint64) (replica.LogState, error) {
	defer m.lock()()
	s := m.logs[log].describe()
	s.State = bytes.Clone(s.State)
	return s, nil
}

func (m *memory) Logs() ([]uint64, error) {
	defer m.lock()()
	return m.logs.logs(), nil
}

func (m *memory) Get(key []byte) ([]byte, error) {
	defer m.lock()()
	value, ok := m.values[string(key)]
	if !ok && m.fault == "reports absence as an error" {
		return nil, errors.New("not found")
	}
	return bytes.Clone(value), nil
}

func (m *memory) Set(key, value []byte) error {
	defer m.lock()()
	m.values[string(key)] = bytes.Clone(value)
	m.sync()
	return nil
}

type memoryWriter struct {
	bytes.Buffer
	m    *memory
	name string
}

func (m *memory) Create(name string) (replica.SnapshotWriter, error) {
	return &memoryWriter{m: m, name: name}, nil
}

func (w *memoryWriter) Commit() error {
	defer w.m.lock()()
	w.m.snapshots[w.name] = w.Bytes()
	w.m.sync()
	return nil
}

func (w *memoryWriter) Abort() error {
	if w.m.fault == "keeps aborted snapshots" {
		return w.Commit()
	}
	return nil
}

func (m *memory) Open(name string) (io.ReadCloser, error) {
	defer m.lock()()
	b, ok := m.snapshots[name]
	if !ok {
		return nil, errors.New("no such snapshot")
	}
	return io.NopCloser(bytes.NewReader(b)), nil
}

func (m *memory) List() ([]string, error) {
	defer m.lock()()
	return slices.Collect(maps.Keys(m.snapshots)), nil
}

func (m *memory) Delete(name string) error {
	defer m.lock()()
	delete(m.snapshots, name)
	return nil
}

func TestCorrectStorePasses(t *testing.T) {
	for name, check := range map[string]func(*testing.T, Harness[*memory]){
		"log": Log[*memory], "stable": Stable[*memory], "snapshots": Snapshots[*memory],
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			check(t, harness(""))
		})
	}
}

// The first rule that fails is the one that the store breaks.
func TestWrongStoresBreakTheirRule(t *testing.T) {
	log, stable, snapshots := logRules[*memory](), stableRules[*memory](), snapshotRules[*memory]()
	for _, c := range []struct {
		fault, rule string
		rules       []rule[*memory]
	}{
		{"ignores maxBytes", "Limits", log},
		{"keeps the old suffix", "Overwrite", log},
		{"resets the state too", "Reset", log},
		{"compacts one too many", "Compact", log},
		{"destroys last", "Destroy", log},
		{"keeps buffers", "Buffers", log},
		{"cuts large entries", "LargeEntries", log},
		{"never syncs", "Crash", log},
		{"reports absence as an error", "Absence", stable},
		{"never syncs", "Crash", stable},
		{"keeps aborted snapshots", "Uncommitted", snapshots},
		{"never syncs", "Crash", snapshots},
	} {
		t.Run(c.fault, func(t *testing.T) {
			var err error
			for i := 0; err == nil && c.rules[i].name != killRule; i++ {
				err = c.rules[i].check(t, harness(c.fault))
			}
			require.ErrorContains(t, err, "the store breaks the rule "+c.rule+": ")
		})
	}
}
