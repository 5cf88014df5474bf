package spool

import (
	"bufio"
	"bytes"
	"context"
	stderrors "errors"
	"io"
	"path/filepath"
	"time"

	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/encryption"
	"github.com/shoal-kv/shoal/internal/vfs"
	"github.com/shoal-kv/shoal/spool/queue"
)

// keysFile has the data keys. A store in the same directory has another name for its own.
const keysFile = "SPOOL-" + encryption.FileName

// unlock opens the data keys of the queue in a directory; nil if it has none and encryption is off. It
// changes no file.
func (o *Options) unlock(ctx context.Context) (*encryption.Keys, error) {
	if err := o.Encryption.Validate(o.Dir); err != nil {
		return nil, err
	}
	path := filepath.Join(o.Dir, keysFile)
	keys, err := encryption.NewPolicy(o.Encryption).UnlockFile(ctx, path)
	if err != nil {
		return nil, err
	}
	err = queue.CheckKeys(vfs.Dir{FS: vfs.OS{}, Path: o.Dir}, keys)
	if unknown := new(encryption.UnknownKeyError); stderrors.As(err, &unknown) && !keys.Saved() {
		return nil, encryption.MissingKeys(path)
	}
	return keys, err
}

// CheckKeys returns the error with which Open would refuse the settings of encryption. It changes no file.
func (o *Options) CheckKeys(ctx context.Context) error {
	_, err := o.unlock(ctx)
	return err
}

// CheckKeys returns an error unless Open could decrypt with the options next what this spool encrypts. It
// changes no file. It runs no command for a master key, and then returns an error that says so.
func (s *Spool) CheckKeys(ctx context.Context, next Options) error {
	path, current := filepath.Join(s.opts.Dir, keysFile), s.opts.keys.Current()
	return s.opts.keys.Recheck(next.Encryption, func(p *encryption.Policy) error {
		keys, err := p.UnlockFile(ctx, path)
		if err == nil && current != 0 && !keys.Has(current) {
			return encryption.MissingKeys(path)
		}
		return err
	})
}

// rotateKeys replaces the data key whenever that is due, until the spool stops.
func (s *Spool) rotateKeys() {
	tick := time.NewTicker(encryption.UpdateEvery)
	defer tick.Stop()
	for failing := false; ; {
		_, err := s.opts.keys.Update(time.Now())
		if err != nil && !failing {
			s.opts.Logger.Warn("the data key is not rotated: the spool keeps the present one, and tries again", zap.Error(err))
		}
		failing = err != nil
		select {
		case <-tick.C:
		case <-s.ctx.Done():
			return
		}
	}
}

// ParseLoser is the function ParseLoser, also for the lines that this spool has encrypted.
func (s *Spool) ParseLoser(line []byte) (Loser, error) {
	line, err := queue.OpenLoser(s.opts.keys, line)
	if err != nil {
		return Loser{}, err
	}
	return ParseLoser(line)
}

// DecryptLosers copies a file of losers in plaintext, with the keys in Dir. The spool may be running.
func (o *Options) DecryptLosers(ctx context.Context, to io.Writer, from io.Reader) error {
	keys, err := encryption.NewPolicy(o.Encryption).UnlockFile(ctx, filepath.Join(o.Dir, keysFile))
	if err != nil {
		return err
	}
	lines := bufio.NewReader(from)
	for n := 1; ; n++ {
		line, readErr := lines.ReadBytes('\n')
		if readErr != nil && !stderrors.Is(readErr, io.EOF) {
			return errors.WithStack(readErr)
		}
		if line, err = queue.OpenLoser(keys, bytes.TrimSpace(line)); err == nil && len(line) > 0 {
			_, err = to.Write(append(line, '\n'))
		}
		if err != nil || readErr != nil {
			return errors.Annotatef(err, "line %d", n)
		}
	}
}
