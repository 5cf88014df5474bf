package meta

import (
	"bytes"
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/shoal-kv/shoal/internal/encryption"
)

// Encryption at rest. A Store seals the values below Config.Sealed, which have users' keys. Below
// Config.Hidden the names have them too: there a sealed value contains its name, and is stored under a
// pseudonym. The data keys are in etcd too, under the master key that all members share. Only the leader
// changes them.
//
// Sealing the present values does not remove their plaintext: etcd keeps it in old revisions, in free pages
// and in its log, and would copy all three to a member that joins. So the leader then pushes the old entries
// out of the log that it sends, and each member compacts and defragments (encryption.go). A member that joins
// afterwards never gets the plaintext. The earlier members keep it in their log files until they are
// replaced.
const (
	// keysKey holds the data keys.
	keysKey = "encryption/keys"
	// resealedKey holds the fingerprint of the master key whose settings all values follow.
	resealedKey = "encryption/resealed"
	// cleanKey exists if a member that joins gets no plaintext. It holds alwaysClean if there never was any, and
	// otherwise a number that identifies this period of encryption.
	cleanKey    = "encryption/clean"
	alwaysClean = "always"
	fillerKey   = "encryption/filler"

	keysPlace = "the schedulers' etcd"
	// sentEntries is more than the number of applied entries that etcd keeps for followers: 5,000, and up to 100
	// until its next compaction.
	sentEntries = 5500
)

// sealing is the encryption of one term's Store.
type sealing struct {
	keys *encryption.Keys // nil unless encryption is on, or some values are still sealed
	// writes is held for reading from the sealing of a value to the end of its write, and for writing
	// while the settings of the keys change.
	writes sync.RWMutex
	// resealed is set when all values follow the keys. clean is set when cleanKey is known to exist.
	// UpdateKeys, Reseal and NoteClean use them, which must not run concurrently.
	resealed, clean bool
}

func (n *Member) isSealed(key string) bool {
	return slices.ContainsFunc(n.cfg.Sealed, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
}

func (n *Member) isHidden(key string) bool {
	return n.cfg.Hidden != "" && strings.HasPrefix(key, n.cfg.Hidden)
}

// seal returns the key and the value as they are stored. The stored key is the value's purpose, so values
// cannot be exchanged.
func (s *Store) seal(key string, value []byte) (string, []byte) {
	n := s.leadership.node
	if s.keys.Current() == 0 || !n.isSealed(key) {
		return key, value
	}
	if n.isHidden(key) {
		key, value = n.cfg.Hidden+s.keys.Pseudonym(key), append([]byte(strconv.Quote(key)+"\n"), value...)
	}
	return key, s.keys.Seal(value, key)
}

// open is the inverse of seal.
func (s *Store) open(key string, stored []byte) (string, []byte, error) {
	n := s.leadership.node
	if !n.isSealed(key) || !encryption.IsSealed(stored) {
		return key, stored, nil
	}
	value, err := s.keys.Open(stored, key)
	if err != nil || !n.isHidden(key) {
		return key, value, errors.Annotatef(err, "decrypt %s", key)
	}
	quoted, value, _ := bytes.Cut(value, []byte("\n"))
	name, err := strconv.Unquote(string(quoted))
	return name, value, errors.Annotatef(err, "decode %s", key)
}

// moveHidden stores each hidden value under the key that a write would use now. It must precede these writes,
// or a value would exist twice. So its failure ends the term.
func (s *Store) moveHidden(ctx context.Context) error {
	prefix := s.leadership.node.cfg.Hidden
	if prefix == "" || !s.keys.Saved() {
		return nil
	}
	_, err := s.resealOnce(ctx, prefix)
	if err != nil {
		s.leadership.lose("the encryption of names has failed: " + err.Error())
	}
	return err
}

// Unlock opens the data keys, and must precede all other calls. It returns an *encryption.LockedError if this
// member lacks the master key.
func (s *Store) Unlock(ctx context.Context) error {
	saved, err := s.Load(ctx, keysKey)
	if err == nil {
		s.keys, err = s.leadership.node.cfg.Encryption.Unlock(ctx, saved, keysPlace, func(b []byte) error {
			return s.Write(Put(keysKey, b))
		})
	}
	if err != nil {
		return err
	}
	return s.moveHidden(ctx)
}

// Keys returns the data keys; nil if there are none and encryption is off. While they are outdated, the term
// continues with the saved ones.
func (s *Store) Keys() *encryption.Keys { return s.keys }

// UpdateKeys applies this member's settings to the keys, and rotates them if that is due. If they are
// outdated, all members must have the same settings: otherwise some could not lead.
func (s *Store) UpdateKeys(ctx context.Context, now time.Time) (changed bool, err error) {
	if !s.keys.Outdated() {
		return s.keys.Update(now)
	}
	s.writes.Lock()
	defer s.writes.Unlock()
	ops := []Op{Delete(resealedKey)}
	if !s.leadership.node.cfg.Encryption.On() {
		ops = append(ops, Delete(cleanKey))
	}
	if err := s.Write(ops...); err != nil {
		return false, err
	}
	s.resealed = false
	if changed, err = s.keys.Update(now); err != nil {
		return false, err
	}
	return changed, s.moveHidden(ctx)
}

// Reseal writes the values again that do not follow the keys. If encryption is off, it then deletes the keys.
// unused means that the cluster has never had a region.
func (s *Store) Reseal(ctx context.Context, unused bool) (err error) {
	if s.resealed || !s.keys.Saved() || s.keys.Outdated() {
		return nil
	}
	defer func() { s.resealed = err == nil }()
	master := s.keys.Describe().MasterKey
	if done, err := s.Load(ctx, resealedKey); err != nil || string(done) == master {
		return err
	}
	for found := true; found; unused = unused && !found {
		if found, err = s.resealOnce(ctx, s.leadership.node.cfg.Sealed...); err != nil {
			return err
		}
	}
	clean, err := s.Load(ctx, cleanKey)
	switch {
	case err != nil:
		return err
	case s.keys.Current() == 0:
		return s.Write(Delete(keysKey))
	case clean != nil:
	case unused:
		return s.Write(Put(resealedKey, []byte(master)), Put(cleanKey, []byte(alwaysClean)))
	default:
		if err := s.fillLog(ctx); err != nil {
			return err
		}
	}
	return s.Write(Put(resealedKey, []byte(master)), Delete(fillerKey))
}

// resealOnce writes each stale value again, unless the term has changed it meanwhile. It reports whether it
// has found any.
func (s *Store) resealOnce(ctx context.Context, prefixes ...string) (found bool, err error) {
	var batch []clientv3.Op
	commit := func() (err error) {
		if len(batch) > 0 {
			_, err = s.commit("", batch)
		}
		batch = nil
		return err
	}
	for _, prefix := range prefixes {
		err := s.scan(ctx, prefix, func(key string, value []byte, revision int64) error {
			if _, stale := s.keys.Classify(encryption.SealedKey(value)); !stale {
				return nil
			}
			name, value, err := s.open(key, value)
			if err != nil {
				return err
			}
			n := s.leadership.node
			name, value = s.seal(name, value)
			ops := []clientv3.Op{clientv3.OpPut(n.key(name), string(value))}
			if name != key {
				ops = append(ops, clientv3.OpDelete(n.key(key)))
			}
			unchanged := clientv3.Compare(clientv3.ModRevision(n.key(key)), "=", revision)
			found, batch = true, append(batch, clientv3.OpTxn([]clientv3.Cmp{unchanged}, ops, nil))
			if len(batch) < resealedAtOnce {
				return nil
			}
			return commit()
		})
		if err != nil {
			return found, err
		}
	}
	return found, commit()
}

const resealedAtOnce = 100

// fillLog writes so many entries that etcd sends a snapshot to a new member, and no earlier entry.
func (s *Store) fillLog(ctx context.Context) error {
	const writers = 50 // they share the syncs
	var running sync.WaitGroup
	var failed atomic.Pointer[error]
	for range writers {
		running.Go(func() {
			for i := 0; i < sentEntries/writers && failed.Load() == nil; i++ {
				if _, err := s.leadership.node.client.Put(ctx, s.leadership.node.key(fillerKey), ""); err != nil {
					failed.Store(&err)
				}
			}
		})
	}
	running.Wait()
	if err := failed.Load(); err != nil {
		return errors.Annotate(*err, "fill etcd's log")
	}
	return nil
}

// NoteClean records that a member that joins gets no plaintext. ready reports whether every member has
// reported Counted; it is called only while that matters.
func (s *Store) NoteClean(ctx context.Context, ready func() bool) error {
	if s.clean || !s.resealed || s.keys.Current() == 0 {
		return nil
	}
	clean, err := s.Load(ctx, cleanKey)
	if s.clean = clean != nil; err != nil || s.clean || !ready() {
		return err
	}
	return s.Write(Put(cleanKey, strconv.AppendUint(nil, s.keys.Current(), 16)))
}
