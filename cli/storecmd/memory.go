package storecmd

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/kv/config"
)

// resizable is a store that can change its limit of memory while it runs.
type resizable interface {
	ResizeMemory(size config.Size) error
}

const followInterval = 5 * time.Second

// followMemory keeps a store within its share of the memory until ctx ends. Kubernetes and systemd can resize
// a running container, and the kernel would kill a store that kept its former limit. last is the share with
// which the store has started, and share returns the present one, or 0 if it is unknown.
func followMemory(ctx context.Context, store resizable, last config.Size, share func() config.Size, l *zap.Logger) {
	for wait.Sleep(ctx, followInterval) {
		now := share()
		if store == nil || now == 0 || now == last {
			continue
		}
		last = now
		if err := store.ResizeMemory(now); err != nil {
			l.Warn("the store cannot follow the new size of its memory", zap.Stringer("share", now), zap.Error(err))
		}
	}
}
