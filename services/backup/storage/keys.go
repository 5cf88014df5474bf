package storage

import (
	"bytes"
	stderrors "errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"

	"filippo.io/age"
	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/files"
)

// encryptedSuffix ends the name of each encrypted object, which is a file in the format of age.
const encryptedSuffix = ".age"

func storedName(name string, encrypted bool) string {
	if encrypted {
		return name + encryptedSuffix
	}
	return name
}

// Keys are the identities in a key file of age. The first one encrypts, and all decrypt. So a new first line
// rotates the key, and older backups stay readable.
type Keys struct {
	file       string
	identities []age.Identity
	recipient  age.Recipient
}

// blanksAroundLines come with a key that was pasted from a password manager or a mail. age refuses them.
var blanksAroundLines = regexp.MustCompile(`\s*(^|[\r\n]|$)\s*`)

// ReadKeys reads a key file.
func ReadKeys(file string) (*Keys, error) {
	text, err := files.ReadText(file)
	if err != nil {
		return nil, err
	}
	k := &Keys{file: file}
	text = blanksAroundLines.ReplaceAll(text, []byte("\n"))
	if k.identities, err = age.ParseIdentities(bytes.NewReader(text)); err == nil { // its error may quote a key
		switch first := k.identities[0].(type) {
		case *age.X25519Identity:
			k.recipient = first.Recipient()
		case *age.HybridIdentity:
			k.recipient = first.Recipient()
		}
	}
	if k.recipient == nil {
		return nil, errors.Errorf("%s is no key file: each line must be a comment or an identity of age, AGE-SECRET-KEY-…; "+
			"`shoal ctl backup --new-key FILE` makes one", file)
	}
	return k, nil
}

// NewKey writes a new key file, which only its owner can read. It never replaces a file.
func NewKey(file string) error {
	//nolint:staticcheck // a hybrid key adds 1.5 KB to each object, and the age of many systems cannot read it
	id, err := age.GenerateX25519Identity()
	if err != nil {
		return err
	}
	text := fmt.Appendf(nil, "# public key: %s\n%s\n", id.Recipient(), id)
	err = directory(filepath.Dir(file)).write(filepath.Base(file), true, writerOf(text))
	if stderrors.Is(err, fs.ErrExist) {
		return errors.Errorf("%s exists, and backups may need the key in it: choose another name", file)
	}
	return err
}

// KeyError means that the keys do not fit an object.
type KeyError struct{ Reason string }

func (e *KeyError) Error() string { return e.Reason }

// CheckKey returns a *KeyError for an encrypted object in a place without keys, and for a plaintext object in
// a place with keys: any writer of the bucket could have made the latter.
func (p *Place) CheckKey(o Object) error {
	name := p.join(storedName(o.Name, o.Encrypted))
	switch {
	case o.Encrypted && !p.Encrypts():
		return &KeyError{name + " is encrypted: name the file with its key by --crypter.key-file"}
	case !o.Encrypted && p.Encrypts():
		return &KeyError{name + " is not encrypted, and with --crypter.key-file only encrypted objects are accepted: " +
			"if you trust it, leave the flag out, and give the path of its own generation"}
	}
	return nil
}

// encrypt passes what write writes on to w. Like the next two methods, it changes nothing if k is nil.
func (k *Keys) encrypt(w io.Writer, write func(io.Writer) error) error {
	if k == nil {
		return write(w)
	}
	plain, err := age.Encrypt(w, k.recipient)
	if err != nil {
		return err
	}
	if err := write(plain); err != nil {
		return err
	}
	return plain.Close()
}

func (k *Keys) decrypt(name string, stored []byte) ([]byte, error) {
	if k == nil {
		return stored, nil
	}
	plain, err := age.Decrypt(bytes.NewReader(stored), slices.Clone(k.identities)...) // age sorts them
	if err != nil {
		return nil, k.explain(name, err)
	}
	data, err := io.ReadAll(plain)
	return data, k.explain(name, err)
}

// decryptFile owns f.
func (k *Keys) decryptFile(name string, f File) (File, error) {
	if k == nil {
		return f, nil
	}
	plain, size, err := age.DecryptReaderAt(f, f.Size(), slices.Clone(k.identities)...)
	if err != nil {
		_ = f.Close() // it was only read
		return nil, k.explain(name, err)
	}
	return struct {
		*io.SectionReader
		io.Closer
	}{io.NewSectionReader(plain, 0, size), f}, nil
}

func (k *Keys) explain(name string, err error) error {
	var wrong *age.NoIdentityMatchError
	switch {
	case err == nil || Interrupted(err):
		return err
	case stderrors.As(err, &wrong):
		return &KeyError{fmt.Sprintf("no key in %s decrypts %s: it was written with another key, or its header is damaged", k.file, name)}
	}
	return errors.Annotate(err, "it cannot be decrypted")
}
