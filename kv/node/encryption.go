package node

import (
	"context"
	stderrors "errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/kv/engine/pebbledb/encryptedfs"
	"github.com/shoal-kv/shoal/kv/raftstore/segmentlog"
	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/proto/registration"
)

// Encryption at rest. A start unlocks the data keys before it changes any file. It then applies the settings
// to them before it opens the engines, so that everything that this start writes follows the settings.
// keepEncrypted replaces the files of earlier starts.
//
// A new store encrypts from its first byte. A store with plaintext may be of an old release, which
// must still open it if the scheduler refuses it. So it registers without encryption, and then opens its
// engines again.

const (
	// encryptedMark is a file in the data engine's directory, with the ID of the newest data key. It shows that
	// the keys are needed, even if their file is lost or an older copy.
	encryptedMark = "ENCRYPTED"
	// unusedSuffix is added to the file of the keys when encryption is off and no file needs them.
	unusedSuffix = ".unused"
	// reencryptRate limits the copying of stale files, in bytes per second.
	reencryptRate = 32 << 20
)

// atRest is the encryption of a store's engines.
type atRest struct {
	keys *encryption.Keys // nil unless encryption is on, or some files are still encrypted
	// systems has the file systems of the pebble engines, by name. marked is the ID in encryptedMark.
	systems map[string]*encryptedfs.FS
	marked  uint64

	mu      sync.Mutex
	stale   encryption.Sizes
	counted bool
	problem string
}

func (e *engines) markPath() string { return filepath.Join(e.inDataDir(stateDir), encryptedMark) }

// unlock opens the data keys. It changes no file.
func (e *engines) unlock(ctx context.Context, policy *encryption.Policy) (err error) {
	a := &e.atRest
	if !e.onDisk() {
		if policy.On() {
			return errors.New("security.encryption is on, and the store cannot encrypt engines that it does not open itself")
		}
		return nil
	}
	path := e.inDataDir(encryption.FileName)
	if a.keys, err = policy.UnlockFile(ctx, path); err != nil {
		return err
	}
	text, err := os.ReadFile(e.markPath())
	switch {
	case stderrors.Is(err, os.ErrNotExist):
		return nil
	case err != nil:
		return errors.WithStack(err)
	case !a.keys.Saved():
		return encryption.MissingKeys(path)
	}
	if a.marked, err = strconv.ParseUint(strings.TrimSpace(string(text)), 16, 64); err != nil || a.keys.Has(a.marked) {
		return nil //nolint:nilerr // a damaged mark is written again
	}
	return errors.Annotatef(&encryption.UnknownKeyError{ID: a.marked}, "cannot open %s", e.inDataDir(stateDir))
}

// applyEncryption applies the settings to the keys, unless that needs the scheduler's answer.
func (e *engines) applyEncryption() error {
	keys := e.atRest.keys
	if keys == nil || !keys.Saved() && engineOfData(e.cfg.Storage.DataDir) != "" {
		return nil
	}
	if !keys.Outdated() && (keys.Current() == 0 || keys.Has(e.atRest.marked)) {
		return nil // a rotation that is due must not keep a full store from starting
	}
	if err := files.MakePrivateDir(e.inDataDir(stateDir)); err != nil {
		return errors.WithStack(err)
	}
	return e.updateKeys()
}

// updateKeys applies the settings to the keys, rotates them if that is due, and marks the data.
func (e *engines) updateKeys() error {
	a := &e.atRest
	changed, err := a.keys.Update(time.Now())
	if changed {
		now := a.keys.Describe()
		e.logger.Info("the data keys have changed", zap.String("method", now.Method), zap.String("master-key", now.MasterKey))
	}
	id := a.keys.Current()
	if err != nil || id == 0 || id == a.marked {
		return err
	}
	if err := files.Write(e.markPath(), fmt.Appendf(nil, "%016x\n", id), 0o600); err != nil {
		return errors.Annotate(err, "cannot mark the data as encrypted")
	}
	a.marked = id
	return nil
}

// beginEncryption turns encryption on in a store with plaintext, which the scheduler has accepted.
// It reports whether it has opened the engines again; nothing else may use them.
func (e *engines) beginEncryption() (reopened bool, err error) {
	if keys := e.atRest.keys; keys == nil || keys.Saved() {
		return false, nil
	}
	if err := e.directory().RaiseLevel(feature.Oldest); err != nil {
		return false, err
	}
	e.close()
	e.forget()
	if err := e.updateKeys(); err != nil {
		return false, err
	}
	return true, e.open()
}

// encryptedFS returns the file system for a pebble engine; nil if that has no encrypted files.
func (e *engines) encryptedFS(name string) *encryptedfs.FS {
	a := &e.atRest
	if !a.keys.Saved() {
		return nil
	}
	if a.systems == nil {
		a.systems = make(map[string]*encryptedfs.FS)
	}
	a.systems[name] = encryptedfs.New(nil, e.inDataDir(name), a.keys)
	return a.systems[name]
}

// keepEncrypted replaces the stale files, and rotates the data key, until ctx ends.
func (e *engines) keepEncrypted(ctx context.Context) {
	a := &e.atRest
	for done := false; a.keys != nil; {
		err := e.updateKeys()
		if err == nil && !done {
			err = e.reencrypt(ctx)
			done = err == nil
		}
		if ctx.Err() != nil {
			return
		}
		if a.setProblem(err) {
			e.logger.Warn("encryption cannot continue: the store keeps its present keys and files, and tries again", zap.Error(err))
		}
		if !wait.Sleep(ctx, encryption.UpdateEvery) {
			return
		}
	}
}

// setProblem records an error or its end, and reports whether it is a new error.
func (a *atRest) setProblem(err error) (isNew bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	before := a.problem
	if a.problem = ""; err != nil {
		a.problem = err.Error()
	}
	return before == "" && err != nil
}

func (a *atRest) setStale(sizes encryption.Sizes) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.stale, a.counted = sizes, true
}

var errNoRoomToCopy = errors.NewNoStackError("the disk has no room for a copy of the file")

// reencrypt returns nil when all files follow the settings.
func (e *engines) reencrypt(ctx context.Context) error {
	a, limit, found := &e.atRest, rate.NewLimiter(reencryptRate, reencryptRate), false
	inLog := func() encryption.Sizes { return encryption.Sizes{} }
	if segments, ok := e.raftLog.(*segmentlog.Log); ok {
		inLog = segments.Stale // collectLog replaces them
	}
	progress := encryptedfs.Progress{
		Stale: func(sizes encryption.Sizes) { found = true; a.setStale(sizes.Plus(inLog())) },
		Copying: func(ctx context.Context, n int) error {
			if !e.space.reserve.MayCompact(e.space.flushes.Load()) {
				return errNoRoomToCopy
			}
			return limit.WaitN(ctx, n)
		},
	}
	for _, db := range e.pebbles {
		if err := a.systems[db.name].Reencrypt(ctx, progress); err != nil {
			return err
		}
	}
	for left := inLog(); left != (encryption.Sizes{}); left = inLog() {
		a.setStale(left)
		if !wait.Sleep(ctx, time.Second) {
			return ctx.Err()
		}
	}
	if err := e.finishEncryption(); err != nil {
		return err
	}
	a.setStale(encryption.Sizes{})
	if found {
		e.logger.Info("all files follow the settings of encryption", zap.String("method", a.keys.Describe().Method))
	}
	return nil
}

// finishEncryption records that no file is stale. If encryption is off, the next start needs no key.
func (e *engines) finishEncryption() error {
	if keys := e.atRest.keys; keys.Current() != 0 {
		return keys.NoteWhole()
	}
	if err := os.RemoveAll(e.markPath()); err != nil {
		return errors.WithStack(err)
	}
	if err := files.SyncDir(e.inDataDir(stateDir)); err != nil {
		return err
	}
	path := e.inDataDir(encryption.FileName)
	if err := os.Rename(path, path+unusedSuffix); err != nil && !stderrors.Is(err, os.ErrNotExist) {
		return errors.WithStack(err)
	}
	return files.SyncDir(e.cfg.Storage.DataDir)
}

// describeEncryption returns nil for a store without keys.
func (e *engines) describeEncryption() *registration.Encryption {
	a := &e.atRest
	d := a.keys.Describe()
	if d == nil {
		return nil
	}
	a.mu.Lock()
	sizes := a.stale
	d.Counted, d.Problem = a.counted, a.problem
	a.mu.Unlock()
	if d.Counted {
		current, _ := a.keys.Classify(a.keys.Current())
		all := e.use(0).Used + e.waitingTables()
		sizes[current] += all - min(all, sizes[encryption.Plaintext]+sizes[encryption.Retired]+sizes[encryption.Valid])
		d.Plaintext, d.Retired, d.Valid = sizes[encryption.Plaintext], sizes[encryption.Retired], sizes[encryption.Valid]
	}
	return d
}

var (
	encryptionOn = prometheus.NewDesc("tikv_encryption_is_initialized", "1 if the store encrypts the files that it writes.",
		nil, nil)
	encryptionBytes = prometheus.NewDesc("shoal_encryption_bytes",
		"Size of the store's files: in plaintext, under keys that an earlier master key has protected (retired), "+
			"and under other keys (valid).", []string{"key"}, nil)
)

// collectEncryption reports the encryption of the store's files.
func (e *engines) collectEncryption(gauge func(d *prometheus.Desc, v uint64, labels ...string)) {
	d, on := e.describeEncryption(), uint64(0)
	if d == nil {
		d = &registration.Encryption{Plaintext: e.use(0).Used, Counted: true}
	} else if d.On() {
		on = 1
	}
	gauge(encryptionOn, on)
	if d.Counted {
		gauge(encryptionBytes, d.Plaintext, "plaintext")
		gauge(encryptionBytes, d.Retired, "retired")
		gauge(encryptionBytes, d.Valid, "valid")
	}
}
