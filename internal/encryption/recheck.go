package encryption

import (
	"context"
	"fmt"
	"os/exec"
	"slices"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/files"
)

// A process reads its master key once. If the key's file is overwritten afterwards, the process has the only
// copy of the key, and its next stop loses the data. So it regularly repeats what a start does with the keys.

// Recheck calls check with the policy that a start with the configuration next would have. p is the policy of
// the running process.
//
// It does not repeat a command, which may ask a person or use up a token. It assumes that the command prints
// the same key as before, and the result is files.ErrNotChecked instead of nil.
func (p *Policy) Recheck(next Config, check func(*Policy) error) error {
	r := &recheck{running: p}
	err := check(&Policy{Config: next, recheck: r})
	if err == nil || r.unknown {
		return r.omitted
	}
	return err
}

// Recheck is Policy.Recheck for the policy that has unlocked these keys.
func (k *Keys) Recheck(next Config, check func(*Policy) error) error {
	if k == nil {
		return NewPolicy(Default()).Recheck(next, check)
	}
	return k.policy.Recheck(next, check)
}

// recheck supplies the master keys that cannot be read again.
type recheck struct {
	running *Policy
	// omitted names the source that was not read. unknown is set if the running process lacks its key.
	omitted error
	unknown bool
}

func (s *KeySource) repeatable() bool {
	return s.Type != "command" && (s.Type != "file" || !files.IsStream(s.Path))
}

func (r *recheck) key(ctx context.Context, from KeySource, setting string) (*masterKey, error) {
	if from.Type == "command" && len(from.Command) > 0 {
		if _, err := exec.LookPath(from.Command[0]); err != nil {
			return nil, errors.Annotatef(err, "%s cannot be read", setting)
		}
	}
	r.omitted = fmt.Errorf("%s is %w, because only a start and --config-check read a command's output or a pipe",
		setting, files.ErrNotChecked)
	for which := range settings {
		if s := r.running.source(which); s.Type == from.Type && s.Path == from.Path && slices.Equal(s.Command, from.Command) {
			return r.running.key(ctx, which)
		}
	}
	r.unknown = true
	return nil, r.omitted
}
