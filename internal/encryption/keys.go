// Package encryption has the keys and ciphers of encryption at rest, for stores, schedulers and spools.
// docs/operate/encryption.md describes what it protects against.
//
// A master key, which the administrator keeps elsewhere, seals the data keys (policy.go). No data key
// encrypts anything itself. Each file and each record gets a key of its own, which HKDF derives from a data
// key and a random salt (cipher.go). Its label, the data key's ID and the salt, is stored with it.
//
// The obvious alternative is a dictionary with the key of each file. It must change together with each file
// that is created, renamed, linked or deleted, also on a full disk and in a crash, and a copied file is
// unreadable without it. With labels, the saved keys change only at a rotation.
package encryption

import (
	"crypto/rand"
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"
)

type dataKey struct {
	// ID is random, so that the keys of another directory, or an older copy of them, are recognised.
	ID      uint64 `json:"id"`
	Secret  []byte `json:"secret"`
	Created int64  `json:"created"` // in seconds since 1970
	// Retired is set if an earlier master key has sealed this key: an old copy of the keys still reveals it.
	Retired bool `json:"retired,omitempty"`
}

// ring has all data keys that were ever used. None is deleted, because a forgotten file may need it.
type ring struct {
	Keys []dataKey `json:"keys"`
	// Current is the ID of the key for new data; 0 if that is not encrypted.
	Current uint64 `json:"current"`
	// Whole is set once no file is left in plaintext.
	Whole bool `json:"whole,omitempty"`
}

// state is a ring with the master key that has sealed it. It is immutable.
type state struct {
	ring
	master *masterKey
}

func (r *ring) find(id uint64) *dataKey {
	for i := range slices.Backward(r.Keys) {
		if r.Keys[i].ID == id {
			return &r.Keys[i]
		}
	}
	return nil
}

// Keys are the data keys of a directory or of a scheduler group. They are safe for concurrent use. A nil
// *Keys has no key and encrypts nothing; it must not be updated.
type Keys struct {
	policy *Policy
	// method, period and master are what the configuration asks for.
	method string
	period time.Duration
	master *masterKey

	save     func([]byte) error
	updating sync.Mutex
	state    atomic.Pointer[state]
}

var noKeys state

func (k *Keys) now() *state {
	if k == nil {
		return &noKeys
	}
	return k.state.Load()
}

// Saved reports whether there are saved keys, so that something may be encrypted.
func (k *Keys) Saved() bool { return len(k.now().Keys) > 0 }

// Current returns the ID of the key for new data, or 0 if that is not encrypted.
func (k *Keys) Current() uint64 { return k.now().Current }

// Has reports whether there is a key with this ID.
func (k *Keys) Has(id uint64) bool { return k.now().find(id) != nil }

// Whole reports whether every file is encrypted, so that one without a label is damaged.
func (k *Keys) Whole() bool { return k.now().Whole }

// Outdated reports whether the configuration has another method or master key than the saved keys.
func (k *Keys) Outdated() bool {
	s, length := k.now(), 0
	if current := s.find(s.Current); current != nil {
		length = len(current.Secret)
	}
	return k != nil && (s.master != k.master || length != keyLengths[k.method])
}

// Update applies the configuration to the keys, and replaces a data key that has reached its age. It reports
// whether they have changed. A key is durable before it is used: after an error the old ones continue.
func (k *Keys) Update(now time.Time) (changed bool, err error) {
	k.updating.Lock()
	defer k.updating.Unlock()
	old := k.now()
	current := old.find(old.Current)
	if !k.Outdated() && (current == nil || now.Sub(time.Unix(current.Created, 0)) < k.period) {
		return false, nil
	}
	next := &state{ring{Keys: slices.Clone(old.Keys)}, k.master}
	for i := range next.Keys {
		next.Keys[i].Retired = next.Keys[i].Retired || old.master != k.master
	}
	if length := keyLengths[k.method]; length > 0 {
		key := dataKey{ID: binary.BigEndian.Uint64(random(8)) | 1, Secret: random(length), Created: now.Unix()}
		next.Keys, next.Current, next.Whole = append(next.Keys, key), key.ID, old.Whole
	}
	err = k.publish(next)
	return err == nil, err
}

// NoteWhole records that no file is left in plaintext.
func (k *Keys) NoteWhole() error {
	k.updating.Lock()
	defer k.updating.Unlock()
	next := *k.now()
	if next.Whole || next.Current == 0 {
		return nil
	}
	next.Whole = true
	return k.publish(&next)
}

func (k *Keys) publish(next *state) error {
	saved, err := next.master.wrap(next.ring)
	if err == nil {
		err = k.save(saved)
	}
	if err == nil {
		k.state.Store(next)
	}
	return errors.Annotate(err, "cannot save the data keys")
}

// Describe returns the configured method and master key, and the age of the current data key; nil for nil.
func (k *Keys) Describe() *Status {
	if k == nil {
		return nil
	}
	e, s := &Status{Method: k.method, MasterKey: k.master.fingerprint}, k.now()
	if current := s.find(s.Current); current != nil {
		e.KeyCreated = current.Created
	}
	return e
}

// Class is the protection of a file or record.
type Class uint8

// The classes.
const (
	Plaintext Class = iota
	// Retired data is encrypted under a key that an earlier master key reveals.
	Retired
	Valid
)

// Sizes has a number of bytes for each Class.
type Sizes [Valid + 1]uint64

// Plus returns the sum.
func (s Sizes) Plus(o Sizes) Sizes {
	for class := range s {
		s[class] += o[class]
	}
	return s
}

// Classify returns the class of the data under a key, and whether it is stale: whether it must be written
// again to follow the configuration. The ID of plaintext is 0.
func (k *Keys) Classify(id uint64) (class Class, stale bool) {
	s := k.now()
	switch key := s.find(id); {
	case id == 0:
		return Plaintext, s.Current != 0
	case key != nil && key.Retired:
		return Retired, true
	}
	return Valid, s.Current == 0
}

func random(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // it never fails
	return b
}
