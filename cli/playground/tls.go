package playground

import (
	"fmt"
	"path/filepath"

	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/rpc/authority"
)

// makeCertificates makes one certificate for all parts and one for clients, valid for this machine. The
// authority is kept with the data, so that clients' certificates stay valid.
func (p *playground) makeCertificates() error {
	if !p.TLS {
		return nil
	}
	a, err := authority.Open(filepath.Join(p.dir, "tls"))
	if err != nil {
		return err
	}
	if _, err := a.Issue("client"); err != nil {
		return err
	}
	if p.files, err = a.Issue("cluster", p.Host, "localhost", "127.0.0.1", "::1"); err != nil {
		return err
	}
	store, scheduler := &p.configs.store.Security, &p.configs.scheduler.Security
	store.CAPath, store.CertPath, store.KeyPath = p.files.CA, p.files.Cert, p.files.Key
	scheduler.CACertPath, scheduler.CertPath, scheduler.KeyPath = p.files.CA, p.files.Cert, p.files.Key
	return nil
}

// securityArgs are the flags of each part for the playground's own certificates and master key.
func (o *Options) securityArgs() (args []string) {
	if o.TLS {
		args = []string{"--cacert=" + o.files.CA, "--cert=" + o.files.Cert, "--key=" + o.files.Key}
	}
	if o.masterKey != "" {
		args = append(args, "--"+encryption.Flag+"="+o.masterKey)
	}
	return args
}

// variables returns the environment variables that name the client's certificate for other commands.
func (p *playground) variables() string {
	cert, key := p.files.Cert, p.files.Key
	if p.TLS {
		dir := filepath.Dir(p.files.CA)
		cert, key = filepath.Join(dir, "client.pem"), filepath.Join(dir, "client.key")
	}
	return fmt.Sprintf("SHOAL_CACERT=%s SHOAL_CERT=%s SHOAL_KEY=%s", shellWord(p.files.CA), shellWord(cert),
		shellWord(key))
}

// url returns the URL of a store or scheduler.
func (o *Options) url(addr string) string {
	if o.TLS || o.files.Enabled() {
		return "https://" + addr
	}
	return "http://" + addr
}
