package encryption

import (
	"cmp"
	"context"
	"encoding/json"
	stderrors "errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/files"
)

// Policy is a configuration with its master keys. It reads each of them once, and only if it is needed.
type Policy struct {
	Config
	sources [2]struct {
		once sync.Once
		key  *masterKey
		err  error
	}
	// recheck is nil unless Recheck has made this policy.
	recheck *recheck
}

// NewPolicy returns the policy of a valid configuration.
func NewPolicy(c Config) *Policy { return &Policy{Config: c} }

// The indexes of Policy.sources.
const master, previous = 0, 1

var settings = [...]string{master: masterSetting, previous: previousSetting}

func (p *Policy) source(which int) KeySource {
	return [...]KeySource{master: p.MasterKey, previous: p.PreviousMasterKey}[which]
}

func (p *Policy) key(ctx context.Context, which int) (*masterKey, error) {
	s, from := &p.sources[which], p.source(which)
	if p.recheck != nil && !from.repeatable() {
		return p.recheck.key(ctx, from, settings[which])
	}
	s.once.Do(func() { s.key, s.err = from.load(ctx, settings[which]) })
	return s.key, s.err
}

// envelope is the saved form of the data keys.
type envelope struct {
	Format int `json:"format"`
	// MasterKey is the fingerprint of the key that opens Sealed, which is a ring in JSON.
	MasterKey string `json:"master_key"`
	Sealed    []byte `json:"sealed"`
}

const envelopeFormat = 1

func (m *masterKey) wrap(r ring) ([]byte, error) {
	text, err := json.Marshal(r)
	if err != nil {
		return nil, errors.WithStack(err)
	}
	sealed := newGCM(derive(m.secret, nil, "data keys", masterLength)).Seal(nil, nil, text, nil)
	text, err = json.Marshal(envelope{envelopeFormat, m.fingerprint, sealed})
	return append(text, '\n'), errors.WithStack(err)
}

func (m *masterKey) unwrap(e envelope) (r ring, ok bool) {
	text, err := newGCM(derive(m.secret, nil, "data keys", masterLength)).Open(nil, nil, e.Sealed, nil)
	ok = err == nil && json.Unmarshal(text, &r) == nil
	return r, ok
}

// LockedError means that the data keys cannot be opened. Another attempt with the same settings is useless.
type LockedError struct{ cause error }

func (e *LockedError) Error() string { return e.cause.Error() }
func (e *LockedError) Unwrap() error { return e.cause }

// Unlock opens the data keys that save has received earlier. saved is nil if there are none; the result is
// then nil too, unless encryption is on. where names their place for errors, which are *LockedError. Unlock
// saves nothing: the keys stay as they are until Update.
func (p *Policy) Unlock(ctx context.Context, saved []byte, where string, save func([]byte) error) (*Keys, error) {
	if saved == nil && !p.On() {
		return nil, nil
	}
	wanted, err := p.key(ctx, master)
	if err != nil && p.On() {
		return nil, &LockedError{err}
	}
	k := &Keys{policy: p, method: cmp.Or(p.Method, plaintext), save: save}
	if k.period, err = p.period(); err != nil && p.On() {
		return nil, &LockedError{err}
	}
	now := &state{master: wanted}
	if saved != nil {
		if now, err = p.open(ctx, saved, where); err != nil {
			return nil, &LockedError{err}
		}
	}
	k.master = cmp.Or(wanted, now.master) // TiKV turns encryption off with only a previous master key
	k.state.Store(now)
	return k, nil
}

func (p *Policy) open(ctx context.Context, saved []byte, where string) (*state, error) {
	damaged := errors.Errorf("%s has the data keys, and is damaged: nothing can be decrypted without an intact copy", where)
	var e envelope
	if json.Unmarshal(saved, &e) != nil {
		return nil, damaged
	}
	if e.Format != envelopeFormat {
		return nil, errors.Errorf("%s has the format %d, and this build reads %d", where, e.Format, envelopeFormat)
	}
	var tried []string
	for which, setting := range settings {
		m, err := p.key(ctx, which)
		if err != nil {
			tried = append(tried, err.Error())
			continue
		}
		if r, ok := m.unwrap(e); ok {
			return &state{r, m}, nil
		}
		if m.fingerprint == e.MasterKey {
			return nil, damaged
		}
		tried = append(tried, fmt.Sprintf("%s has the fingerprint %s", setting, m.fingerprint))
	}
	return nil, errors.Errorf("the data is encrypted, and %s needs the master key with the fingerprint %.16s: %s. "+
		"Give that key in one of these settings", where, e.MasterKey, strings.Join(tried, "; "))
}

// FileName is the file with the data keys, in the data directory of a store.
const FileName = "KEYS"

// UnlockFile is Unlock for the keys in a file. Only one process may call Update for them.
func (p *Policy) UnlockFile(ctx context.Context, path string) (*Keys, error) {
	saved, err := os.ReadFile(path)
	if err != nil && !stderrors.Is(err, os.ErrNotExist) {
		return nil, errors.Annotate(err, "cannot read the data keys")
	}
	return p.Unlock(ctx, saved, path, func(b []byte) error { return files.Write(path, b, 0o600) })
}

// MissingKeys returns the error for a directory with encrypted files, whose file of data keys is missing.
func MissingKeys(path string) error {
	return errors.Errorf("%s has encrypted files, and their data keys are missing: put the file %s back. "+
		"The master key alone cannot decrypt them", filepath.Dir(path), path)
}

// UpdateEvery is the interval at which the owner of keys should call Update.
const UpdateEvery = 10 * time.Second
