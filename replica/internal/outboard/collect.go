package outboard

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/replica/internal/machine"
)

// file is what the Engine knows of a file in the store.
type file struct {
	// key is that of its stub. It is nil for a file that had no stub at the start.
	key []byte
	// settled is set once its stub is in the engine, or never will be.
	settled bool
	// Only the engine's snapshots of the epochs [born, died) can show the stub. died is 0 until the stub is
	// durably gone.
	born, died uint64
}

// begin returns the name of a new file, which is not collected before settle.
func (e *Engine) begin(key []byte) string {
	e.mu.Lock()
	defer e.mu.Unlock()
	name := fmt.Sprintf("%s%x-%016x", e.namePrefix(), key[:8], rand.Uint64())
	e.epoch++
	e.files[name] = &file{key: key, born: e.epoch}
	return name
}

func (e *Engine) namePrefix() string { return fmt.Sprintf("%016x-", e.host) }

func (e *Engine) settle(names ...string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, name := range names {
		e.files[name].settled = true
	}
	e.wakeUp()
}

func (e *Engine) wakeUp() {
	select {
	case e.wake <- struct{}{}:
	default:
	}
}

// ownerPrefix begins the name of the file that marks the store as a host's. The host's number follows.
const ownerPrefix = "host-"

func ownerName(host uint64) string { return fmt.Sprintf("%s%016x", ownerPrefix, host) }

// Owner returns the number of the host to which the store belongs, or 0.
func (e *Engine) Owner() (owner uint64, err error) {
	names, err := e.store.List()
	if err != nil {
		return 0, e.failed(err, "cannot list its snapshots")
	}
	for _, name := range names {
		text, marks := strings.CutPrefix(name, ownerPrefix)
		number, err := strconv.ParseUint(text, 16, 64)
		if !marks || err != nil {
			continue
		}
		if owner != 0 {
			return 0, errors.New("Config.Snapshots is shared with another host, but each host needs its own")
		}
		owner = number
	}
	return owner, nil
}

// SetOwner marks the store as a host's, unless it has an owner.
func (e *Engine) SetOwner(number uint64) error {
	if owner, err := e.Owner(); err != nil || owner != 0 {
		return err
	}
	name := ownerName(number)
	_, err := e.writeFile(name, func(w io.Writer) error {
		_, err := io.WriteString(w, name)
		return err
	})
	return err
}

// Load finds the host's files, and returns an error if one that the engine refers to is missing.
func (e *Engine) Load(host uint64) error {
	e.host = host
	names, err := e.store.List()
	if err != nil {
		return e.failed(err, "cannot list its snapshots")
	}
	for _, name := range names {
		if strings.HasPrefix(name, e.namePrefix()) {
			e.files[name] = &file{settled: true}
		}
	}
	defer e.wakeUp()
	return e.eachStub(func(key []byte, s stub) error {
		f := e.files[s.name]
		if f == nil {
			return errors.Errorf("Config.Snapshots has lost the snapshot %s", s.name)
		}
		f.key = slices.Clone(key)
		return nil
	})
}

// Missing returns the name of a file that the host needs and the store no longer has, or "". Its errors do
// not stop the host.
func (e *Engine) Missing() (name string, _ error) {
	living := e.living() // before the list, which would lack a file that is committed meanwhile
	names, err := e.store.List()
	if err != nil {
		return "", err
	}
	if mark := ownerName(e.host); !slices.Contains(names, mark) {
		return mark, nil
	}
	for _, name := range names {
		delete(living, name)
	}
	snap := e.Engine.NewSnapshot()
	defer func() { _ = snap.Close() }()
	for name, f := range living { // order-free: any one
		if needed, err := hasStub(snap, f.key, name); needed {
			return name, err
		}
	}
	return "", nil
}

// eachStub visits the stubs of all groups, and skips their commands.
func (e *Engine) eachStub(visit func(key []byte, s stub) error) (err error) {
	snap := e.Engine.NewSnapshot()
	defer func() { _ = snap.Close() }()
	it, err := snap.NewIterator(engine.Default, engine.IterOptions{})
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, it.Close()) }()
	for found := it.SeekGE(nil); found; {
		stubs, end := machine.SnapshotsOf(it.Key())
		for ok := it.SeekGE(stubs.Start); ok && bytes.Compare(it.Key(), stubs.End) < 0; ok = it.Next() {
			s, err := decodeStub(it.Value())
			if err != nil {
				return err
			}
			if err := visit(it.Key(), s); err != nil {
				return err
			}
		}
		found = it.SeekGE(end)
	}
	return nil
}

// collectPause is the least time between two collections, each of which may sync the engine. retryPause is
// the time after a failed deletion.
const (
	collectPause = 100 * time.Millisecond
	retryPause   = 10 * time.Second
)

// KeepCollecting deletes the files that are no longer needed, until ctx ends. warn receives the errors of
// deletions.
func (e *Engine) KeepCollecting(ctx context.Context, warn func(error)) {
	for pause := time.Duration(0); wait.Sleep(ctx, pause); {
		select {
		case <-e.wake:
		case <-ctx.Done():
			return
		}
		if err := e.findDead(); err != nil {
			e.fail(err)
			return
		}
		pause = collectPause
		if err := e.deleteUnread(); err != nil {
			warn(err)
			pause = retryPause
			e.wakeUp()
		}
	}
}

// findDead marks the files whose stubs are gone. It syncs the engine first: otherwise a crash could bring
// back the stub of a deleted file, and lose the head of the snapshot that has replaced it.
func (e *Engine) findDead() error {
	living := e.living()
	snap := e.Engine.NewSnapshot()
	defer func() { _ = snap.Close() }()
	var dead []*file
	for name, f := range living { // order-free: a set
		has, err := hasStub(snap, f.key, name)
		if err != nil {
			return err
		}
		if !has {
			dead = append(dead, f)
		}
	}
	if len(dead) == 0 {
		return nil
	}
	if err := e.Sync(); err != nil {
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.epoch++
	for _, f := range dead {
		f.died = e.epoch
	}
	return nil
}

// living returns the settled files that are not known to be dead.
func (e *Engine) living() map[string]*file {
	e.mu.Lock()
	defer e.mu.Unlock()
	living := make(map[string]*file)
	for name, f := range e.files { // order-free: a set
		if f.settled && f.died == 0 {
			living[name] = f
		}
	}
	return living
}

func hasStub(snap engine.Snapshot, key []byte, name string) (bool, error) {
	if key == nil {
		return false, nil
	}
	b, err := snap.Get(engine.Default, key)
	if err != nil || b == nil {
		return false, err
	}
	s, err := decodeStub(b)
	return s.name == name, err
}

// deleteUnread deletes the dead files that no snapshot of the engine shows, and returns the first error.
func (e *Engine) deleteUnread() (first error) {
	for _, name := range e.unread() {
		if err := e.store.Delete(name); err != nil {
			first = cmp.Or(first, errors.Annotatef(err, "Config.Snapshots cannot delete %s", name))
			continue
		}
		e.mu.Lock()
		delete(e.files, name)
		e.mu.Unlock()
	}
	return first
}

func (e *Engine) unread() (names []string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.blocked = false
	for name, f := range e.files { // order-free: a set
		if f.died == 0 {
			continue
		}
		if e.isRead(f) {
			e.blocked = true
		} else {
			names = append(names, name)
		}
	}
	return names
}

func (e *Engine) isRead(f *file) bool {
	for epoch := range e.readers { // order-free: only whether there is one
		if f.born <= epoch && epoch < f.died {
			return true
		}
	}
	return false
}
