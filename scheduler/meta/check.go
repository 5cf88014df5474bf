package meta

import (
	"context"
	stderrors "errors"
	"os"
	"path/filepath"

	"github.com/pingcap/errors"
	bolterrors "go.etcd.io/bbolt/errors"
)

// Check returns the error with which Start would reject a configuration because of its URLs, its group, or
// the content of its data directory. It writes nothing and asks no other member, and this member may be
// running.
func Check(cfg Config) error {
	if _, err := registeredForm(cfg.Security, cfg.AdvertisePeerURLs); err != nil {
		return err
	}
	for _, urls := range [][]string{cfg.AdvertiseClientURLs, cfg.AdvertisePeerURLs} {
		if _, err := parseURLs(urls); err != nil {
			return err
		}
	}
	if len(cfg.Peers) > 0 {
		if _, err := parsePeers(&cfg); err != nil {
			return err
		}
	}
	known, err := membersOnDisk(databaseIn(cfg.DataDir))
	switch {
	case cfg.Encryption == nil:
	case stderrors.Is(err, bolterrors.ErrTimeout):
		_, err = cfg.Encryption.Unlock(context.Background(), nil, keysPlace, nil) // only reads the master key
		return err
	case err == nil:
		err = checkKeys(context.Background(), &cfg)
	}
	switch {
	case stderrors.Is(err, bolterrors.ErrTimeout): // a running member has locked the file
		return nil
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
