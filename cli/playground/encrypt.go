package playground

import (
	"crypto/rand"
	stderrors "errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/files"
)

// makeMasterKey gives all stores and schedulers one master key. It stays with the data, so that a later
// playground can open that.
func (p *playground) makeMasterKey() error {
	if !p.Encrypt {
		return nil
	}
	store, scheduler := &p.configs.store.Security.Encryption, &p.configs.scheduler.Security.Encryption
	if store.On() || scheduler.On() {
		return errors.New("--encrypt makes a master key, and a configuration file names another; leave one of them out")
	}
	p.masterKey = filepath.Join(p.dir, "master.key")
	store.UseKeyFile(p.masterKey)
	scheduler.UseKeyFile(p.masterKey)
	if err := p.configs.store.Validate(); err != nil {
		return errors.Annotate(err, "--encrypt")
	}
	_, err := os.Stat(p.masterKey)
	if stderrors.Is(err, os.ErrNotExist) {
		var key [32]byte
		_, _ = rand.Read(key[:]) // it never fails
		err = files.Write(p.masterKey, fmt.Appendf(nil, "%x\n", key), 0o600)
	}
	if err != nil {
		return errors.Annotate(err, "cannot make the master key")
	}
	p.printf("the data is encrypted under %s; in production, keep the master key away from the data\n", p.masterKey)
	return nil
}
