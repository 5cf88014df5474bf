package pdapi

import (
	"context"
	"encoding/json"
	"os"
	"slices"
	"time"

	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// revocationsEvery is the interval at which a process that is no member asks for the revoked keys.
const revocationsEvery = 5 * time.Second

// Revocations makes the cluster's revoked keys hold on the port of a process that is no member, such as a
// spool.
type Revocations struct {
	Client *Client
	// Port is the Security of that port.
	Port rpc.Security
	// File keeps the keys for a restart while no scheduler answers. It may be empty.
	File   string
	Logger *zap.Logger

	keys []string
}

// Load applies the keys in the file, and then asks the schedulers once. Call it before the port serves. It
// fails only if the file is damaged.
func (r *Revocations) Load(ctx context.Context) error {
	if text, err := os.ReadFile(r.File); !os.IsNotExist(err) {
		if err == nil {
			err = json.Unmarshal(text, &r.keys)
		}
		if err != nil {
			return errors.Annotatef(err, "the revoked keys in %s cannot be read; delete the file to get them again", r.File)
		}
		r.apply(r.keys)
	}
	if err := r.refresh(ctx); err != nil {
		r.Logger.Warn("newly revoked keys are not known yet", zap.Error(err))
	}
	return nil
}

// Follow applies the changes of the keys until ctx ends. While no scheduler answers, the known keys hold.
func (r *Revocations) Follow(ctx context.Context) {
	for failed := false; wait.Sleep(ctx, revocationsEvery); {
		err := r.refresh(ctx)
		if err != nil && !failed && ctx.Err() == nil {
			r.Logger.Warn("the revoked keys cannot be updated", zap.Error(err))
		}
		failed = err != nil
	}
}

func (r *Revocations) refresh(ctx context.Context) error {
	var keys []string
	if err := r.Client.own(ctx, api.RevokedKeysPath, &keys); err != nil || slices.Equal(keys, r.keys) {
		return err
	}
	r.apply(keys)
	if r.File != "" {
		text, err := json.Marshal(keys)
		if err == nil {
			err = files.Write(r.File, text, 0o600)
		}
		if err != nil {
			return errors.Annotate(err, "save them")
		}
	}
	r.keys = keys
	return nil
}

func (r *Revocations) apply(keys []string) {
	r.Port.Revoke(keys)
	r.Client.security.Revoke(keys) // a scheduler with a revoked key must not supply the next list
}
