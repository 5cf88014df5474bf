package snapfile

import (
	stderrors "errors"
	"io/fs"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/internal/vfs"
	"github.com/shoal-kv/shoal/kv/engine"
)

// Key names a snapshot: the data of a region at an applied index.
type Key struct{ RegionID, Term, Index uint64 }

// Meta describes a complete snapshot file.
type Meta struct {
	Key Key
	// Region is the region at the time of the snapshot.
	Region *metapb.Region
	// Size is the file's length in bytes.
	Size uint64
	// CFs describe the snapshot's content, for each of engine.DataCFs in order.
	CFs []CFMeta
}

// CFMeta describes a snapshot's content of one column family.
type CFMeta struct {
	CF engine.CF
	// Pairs is the number of keys, Bytes the sum of the lengths of keys and values.
	Pairs, Bytes uint64
}

// Item is one snapshot of a Manager.
type Item struct {
	Key Key
	// Received distinguishes snapshots from other stores from those held to be sent.
	Received bool
	// Size is the file's length; 0 for a held snapshot.
	Size int64
}

// Manager owns the snapshots that a store sends and receives, and the files of one directory. Safe for
// concurrent use.
type Manager struct {
	fs     vfs.Dir
	stager engine.Stager // nil: received data goes to files

	// room is the number of bytes that may still be received, and urgent the same for urgent snapshots.
	room, urgent atomic.Uint64
	// stored and makeRoom may be nil; see room.go.
	stored   func(*metapb.Region) (uint64, error)
	makeRoom func() bool

	mu     sync.Mutex
	closed bool
	held   map[Key]*held      // to be sent
	staged map[Key]staged     // received, and complete
	busy   map[string]bool    // names of files that are being received
	seen   map[Item]time.Time // when Sweep first saw them
}

// OSDir returns the operating system's directory dir, and creates it if it does not exist.
func OSDir(dir string) (vfs.Dir, error) {
	return vfs.Dir{FS: vfs.OS{}, Path: dir}, errors.Trace(vfs.OS{}.MakeDir(dir))
}

// New returns the manager of the files in dir. It first removes those of an earlier run, because a crash may
// have left files without their content.
func New(dir vfs.Dir) (*Manager, error) {
	names, err := dir.List()
	if err != nil {
		return nil, errors.Annotate(err, "list the snapshot files")
	}
	for _, name := range names {
		if strings.HasPrefix(name, namePrefix) &&
			(strings.HasSuffix(name, nameSuffix) || strings.HasSuffix(name, nameSuffix+tmpSuffix)) {
			if err := dir.Remove(name); err != nil {
				return nil, errors.Annotate(err, "remove an old snapshot file")
			}
		}
	}
	m := &Manager{fs: dir, held: make(map[Key]*held), staged: make(map[Key]staged), busy: make(map[string]bool)}
	m.room.Store(math.MaxUint64)
	return m, nil
}

// Delete removes the snapshot received under that key, or releases the one held under it. It is no error if
// there is none. A file's removal is not durable at once: the file may exist again after a crash.
func (m *Manager) Delete(key Key, received bool) error {
	if !received {
		return m.letGo(key)
	}
	if s, ok := m.takeStaged(key); ok {
		s.data.Discard()
	}
	name := fileName(key)
	if err := m.fs.Remove(name); err != nil {
		return errors.Annotatef(err, "delete snapshot file %s", name)
	}
	return nil
}

// Close releases held and staged snapshots, so that the engine can be closed. Streams and Receivers must have
// ended.
func (m *Manager) Close() error {
	m.mu.Lock()
	m.closed = true
	m.mu.Unlock()
	var failed error
	for _, i := range m.inEngine() {
		if err := m.Delete(i.Key, i.Received); failed == nil {
			failed = err
		}
	}
	return failed
}

// inEngine lists the snapshots that are not files.
func (m *Manager) inEngine() (items []Item) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for key := range m.held {
		items = append(items, Item{Key: key})
	}
	for key, s := range m.staged {
		items = append(items, Item{Key: key, Received: true, Size: int64(s.meta.Size)})
	}
	slices.SortFunc(items, compareItems)
	return items
}

// DeleteAll removes all complete snapshots.
func (m *Manager) DeleteAll() error {
	items, err := m.List()
	if err != nil {
		return err
	}
	for _, i := range items {
		if err := m.Delete(i.Key, i.Received); err != nil {
			return err
		}
	}
	return nil
}

// maxHold is the longest time for which a snapshot of the engine is held for possible receivers, because it
// keeps the engine from freeing space.
const maxHold = 5 * time.Minute

// Sweep removes received snapshots that it first saw more than age before now, and releases held ones that it
// first saw more than maxHold before. A later request for them returns ErrNotFound.
func (m *Manager) Sweep(now time.Time, age time.Duration) error {
	items, err := m.List()
	if err != nil {
		return err
	}
	m.mu.Lock()
	before := m.seen
	m.seen = make(map[Item]time.Time, len(items))
	var old []Item
	for _, i := range items {
		at, known := before[i]
		if !known {
			at = now
		}
		limit := age
		if !i.Received {
			limit = min(age, maxHold)
		}
		if now.Sub(at) > limit {
			old = append(old, i)
		} else {
			m.seen[i] = at
		}
	}
	m.mu.Unlock()
	for _, i := range old {
		if err := m.Delete(i.Key, i.Received); err != nil {
			return err
		}
	}
	return nil
}

// List returns the complete snapshots, sorted by region, index, term and origin (held before received).
func (m *Manager) List() ([]Item, error) {
	names, err := m.fs.List()
	if err != nil {
		return nil, errors.Annotate(err, "list the snapshot files")
	}
	items := m.inEngine()
	for _, name := range names {
		key, ok := parseName(name)
		if !ok {
			continue
		}
		file, err := m.open(name)
		if stderrors.Is(err, ErrNotFound) {
			continue // deleted since
		}
		if err != nil {
			return nil, err
		}
		items = append(items, Item{Key: key, Received: true, Size: file.Size()})
		if err := file.Close(); err != nil {
			return nil, errors.Trace(err)
		}
	}
	slices.SortFunc(items, compareItems)
	return items, nil
}

func (m *Manager) open(name string) (*vfs.Reader, error) {
	file, err := m.fs.Open(name)
	if stderrors.Is(err, fs.ErrNotExist) {
		return nil, errors.Annotate(ErrNotFound, name)
	}
	return file, errors.Annotatef(err, "open snapshot file %s", name)
}

// here reports whether a snapshot has been received.
func (m *Manager) here(key Key) (bool, error) {
	m.mu.Lock()
	_, staged := m.staged[key]
	m.mu.Unlock()
	if staged {
		return true, nil
	}
	file, err := m.open(fileName(key))
	if stderrors.Is(err, ErrNotFound) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, errors.Trace(file.Close())
}

// claim reserves a name for its caller until release. It returns ErrBusy when the name is already reserved.
func (m *Manager) claim(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.busy[name] {
		return errors.Annotate(ErrBusy, name)
	}
	m.busy[name] = true
	return nil
}

func (m *Manager) release(name string) {
	m.mu.Lock()
	delete(m.busy, name)
	m.mu.Unlock()
}
