package meta

import (
	"bytes"
	"context"
	stderrors "errors"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"github.com/pingcap/errors"
	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/proto/registration"
)

// This file has each member's part in the encryption that sealing.go describes.

const (
	// cleanFile is in the data directory of a member that has joined while cleanKey existed, and has its value.
	cleanFile = "joined-encrypted"
	// keysCopyFile has the value of keysKey while the member runs. Only Check reads it, because no other
	// process can open etcd's file then.
	keysCopyFile = "data-keys.copy"
	// lookAtKeysEvery is the interval at which a member reads the state of the encryption from its own data.
	lookAtKeysEvery = 2 * time.Second
)

func databaseIn(dataDir string) string { return filepath.Join(dataDir, "member", "snap", "db") }

// checkKeys returns an error if the member lacks the master key for the data on its disk. It changes no file.
func checkKeys(ctx context.Context, cfg *Config) error {
	saved, err := keysOnDisk(databaseIn(cfg.DataDir))
	if err == nil {
		_, err = cfg.Encryption.Unlock(ctx, saved, keysPlace, nil)
	}
	return err
}

// storedKeysKey matches keysKey in any cluster. Other keys may end like it, because clients choose the names
// of rules and of safe points.
var storedKeysKey = regexp.MustCompile(`^/pd/\d+/` + keysKey + `$`)

// keysOnDisk returns the newest value of keysKey in etcd's file, or nil.
func keysOnDisk(file string) (saved []byte, err error) {
	if info, err := os.Stat(file); stderrors.Is(err, os.ErrNotExist) || err == nil && info.Size() == 0 {
		return nil, nil // a first start may have ended just after it has created the file
	}
	db, err := bolt.Open(file, 0o600, &bolt.Options{ReadOnly: true, Timeout: openBy})
	if err != nil {
		return nil, errors.Annotatef(err, "open %s: does another scheduler use this data directory?", file)
	}
	suffix := []byte("/" + keysKey)
	err = db.View(func(tx *bolt.Tx) error {
		revisions := tx.Bucket([]byte("key"))
		if revisions == nil {
			return nil
		}
		c := revisions.Cursor()
		for revision, value := c.Last(); revision != nil; revision, value = c.Prev() {
			var kv mvccpb.KeyValue
			if bytes.Contains(value, suffix) && kv.Unmarshal(value) == nil && storedKeysKey.Match(kv.Key) {
				saved = kv.Value // nil for a deletion
				break
			}
		}
		return nil
	})
	return saved, errors.Annotate(errors.Join(err, db.Close()), "read the data keys")
}

// Encryption describes this member's encryption; nil if that is off and the group has no keys. Counted is set
// when all values follow the member's settings, and its etcd's file has no older ones.
func (n *Member) Encryption() *registration.Encryption { return n.encryption.Load() }

// startEncryption checks the master key against the data that the member has received. A member that joins
// must not get a vote without it. isNew means that this start has created the member's data.
func (n *Member) startEncryption(ctx context.Context, isNew bool) error {
	clean, err := n.readWhileStarting(ctx, cleanKey)
	if err == nil && isNew && clean != nil {
		err = saveFile(n.cfg.DataDir, cleanFile, string(clean))
	}
	if err != nil {
		return err
	}
	_, err = n.lookAtKeys(ctx, false)
	return err
}

// lookAtKeys updates the result of Encryption, and reports whether the member must defragment its file now.
func (n *Member) lookAtKeys(ctx context.Context, defragmented bool) (defragment bool, err error) {
	var saved, resealed, clean []byte
	for key, value := range map[string]*[]byte{keysKey: &saved, resealedKey: &resealed, cleanKey: &clean} {
		if *value, err = n.readWhileStarting(ctx, key); err != nil {
			return false, err
		}
	}
	keys, err := n.cfg.Encryption.Unlock(ctx, saved, keysPlace, nil)
	if err != nil {
		return false, err
	}
	n.copyKeys(saved)
	n.savedKeys.Store(&saved)
	e := keys.Describe()
	if e.On() && !keys.Outdated() && string(resealed) == e.MasterKey {
		joined, _ := os.ReadFile(filepath.Join(n.cfg.DataDir, cleanFile)) // most members have none
		e.Counted = clean != nil || defragmented
		e.Residue = clean == nil || string(clean) != alwaysClean && !bytes.Equal(clean, bytes.TrimSpace(joined))
		defragment = !e.Counted
	}
	n.encryption.Store(e)
	return defragment, nil
}

// copyKeys updates keysCopyFile. If that fails, it leaves no older copy, so Check reports that it has not
// tried the master key.
func (n *Member) copyKeys(saved []byte) {
	path := filepath.Join(n.cfg.DataDir, keysCopyFile)
	present, err := os.ReadFile(path)
	if saved != nil && !bytes.Equal(present, saved) {
		err = files.Write(path, saved, 0o600)
	}
	if saved == nil || err != nil {
		_ = os.Remove(path) // most members have none
	}
}

// watchKeys follows the state of the encryption, as long as there is any.
func (n *Member) watchKeys() {
	tick := time.NewTicker(lookAtKeysEvery)
	defer tick.Stop()
	defer n.copyKeys(nil) // an earlier release would not keep the copy up to date
	for defragmented, failing := false, false; n.Encryption() != nil; {
		select {
		case <-n.ctx.Done():
			return
		case <-tick.C:
		}
		defragment, err := n.lookAtKeys(n.ctx, defragmented)
		if defragment {
			err = n.Defragment(n.ctx)
			defragmented = err == nil
		}
		if locked := new(encryption.LockedError); stderrors.As(err, &locked) {
			n.fail(err)
			return
		}
		if err != nil && !failing && n.ctx.Err() == nil {
			n.cfg.Logger.Warn("this member's encryption cannot continue, and tries again", zap.Error(err))
		}
		failing = err != nil
	}
}
