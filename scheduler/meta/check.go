package meta

import (
	"cmp"
	"context"
	"crypto/tls"
	stderrors "errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/pingcap/errors"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/internal/files"
)

// Check returns the error with which Start would reject a configuration because of its URLs, its group, or
// the content of its data directory. It writes nothing and asks no other member, and this member may be
// running: the result is then files.ErrNotChecked instead of nil.
func Check(cfg Config) error {
	if err := cmp.Or(checkURLs(&cfg), checkKeyPair(&cfg)); err != nil {
		return err
	}
	known, err := membersOnDisk(databaseIn(cfg.DataDir))
	if err == nil && cfg.Encryption != nil {
		err = checkKeys(context.Background(), &cfg)
	}
	switch {
	case stderrors.Is(err, bolterrors.ErrTimeout):
		return checkBesideRunning(&cfg)
	case err != nil:
		return err
	case len(known) > 0:
		return checkName(&cfg, known)
	case cfg.ForceNewCluster:
		return errNothingToForce(&cfg)
	}
	_, err = os.Stat(filepath.Join(cfg.DataDir, joinFile))
	if stderrors.Is(err, os.ErrNotExist) && cfg.InitialCluster != "" {
		return checkInitial(&cfg)
	}
	if stderrors.Is(err, os.ErrNotExist) {
		err = nil
	}
	return errors.WithStack(err)
}

func checkURLs(cfg *Config) error {
	if _, err := registeredForm(cfg.Security, cfg.AdvertisePeerURLs); err != nil {
		return err
	}
	for _, urls := range [][]string{cfg.AdvertiseClientURLs, cfg.AdvertisePeerURLs} {
		if _, err := parseURLs(urls); err != nil {
			return err
		}
	}
	if len(cfg.Peers) > 0 {
		if _, err := parsePeers(cfg); err != nil {
			return err
		}
	}
	return nil
}

// checkKeyPair reads the certificate and its key as etcd does at its start. etcd takes only the files' names,
// and unlike package rpc, it knows no byte-order marks.
func checkKeyPair(cfg *Config) error {
	f := cfg.Security.Files()
	if !f.Enabled() {
		return nil
	}
	_, err := tls.LoadX509KeyPair(f.Cert, f.Key)
	return errors.Annotatef(err, "the scheduler's etcd cannot read %s and %s: save them as UTF-8 without a byte-order mark",
		f.Cert, f.Key)
}

// checkBesideRunning is the rest of Check while a running member has locked etcd's file.
func checkBesideRunning(cfg *Config) error {
	saved, err := os.ReadFile(filepath.Join(cfg.DataDir, keysCopyFile))
	if err != nil && !stderrors.Is(err, os.ErrNotExist) {
		return errors.WithStack(err)
	}
	if cfg.Encryption != nil {
		if _, err := cfg.Encryption.Unlock(context.Background(), saved, keysPlace, nil); err != nil {
			return err
		}
	}
	omitted := "its name is"
	if saved == nil { // it has no data keys, or its release makes no copy of them
		omitted = "its name and any master key are"
	}
	return fmt.Errorf("the scheduler is running, so %s %w against its data", omitted, files.ErrNotChecked)
}

// CheckNextStart is Check within the process of a running member (encryption.Policy.Recheck). It does not use
// etcd, so the member may be closing.
func (n *Member) CheckNextStart(ctx context.Context, next Config) error {
	if err := cmp.Or(checkURLs(&next), checkKeyPair(&next)); err != nil {
		return err
	}
	return n.cfg.Encryption.Recheck(next.Encryption.Config, func(p *encryption.Policy) error {
		_, err := p.Unlock(ctx, *n.savedKeys.Load(), keysPlace, nil)
		return err
	})
}
