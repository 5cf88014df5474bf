package server

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// keepEncryptedEvery is the interval at which a leader with data keys continues their work.
const keepEncryptedEvery = 2 * time.Second

// describeEncryption returns this member's encryption for its status; nil if it has none.
func (s *Server) describeEncryption() *registration.Encryption {
	if node := s.node.Load(); node != nil {
		return node.Encryption()
	}
	return nil
}

// unused reports whether the cluster has never had a region.
func (t *term) unused() bool {
	t.sequencer.mu.RLock()
	defer t.sequencer.mu.RUnlock()
	return !t.machine.Bootstrapped()
}

// updateKeys rotates the data keys, and applies this member's settings to them once all members agree. During
// a rolling restart, a change would lock out those that still have the old settings. A new cluster does not
// wait, so that it never writes plaintext.
func (t *term) updateKeys(ctx context.Context, agree func() bool) error {
	keys := t.store.Keys()
	if keys == nil || keys.Outdated() && !t.unused() && !agree() {
		return nil
	}
	changed, err := t.store.UpdateKeys(ctx, t.clocks.Wall())
	if changed {
		now := keys.Describe()
		t.log.Info("the data keys have changed", zap.String("method", now.Method), zap.String("master-key", now.MasterKey))
	}
	return err
}

// beginEncryption runs before the term serves. alone means that the group has no other member.
func (t *term) beginEncryption(ctx context.Context, alone bool) error {
	if err := t.updateKeys(ctx, func() bool { return alone }); err != nil {
		return err
	}
	if t.unused() {
		return t.store.Reseal(ctx, true)
	}
	return nil
}

// keepEncrypted makes the saved values follow the settings, until the leadership is lost.
func (t *term) keepEncrypted(ctx context.Context, ask func(context.Context) []api.MemberHealth, lost <-chan struct{}) {
	own := t.store.Keys().Describe()
	if own == nil {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	t.running.Go(func() { <-lost; cancel() })
	all := func(fits func(*registration.Encryption) bool) bool {
		return !slices.ContainsFunc(ask(ctx), func(m api.MemberHealth) bool { return !m.Health || !fits(m.Encryption) })
	}
	tick := time.NewTicker(keepEncryptedEvery)
	defer tick.Stop()
	for failing := false; ; {
		err := t.updateKeys(ctx, func() bool { return all(own.SameSettings) })
		if err == nil {
			err = t.store.Reseal(ctx, false)
		}
		if err == nil {
			err = t.store.NoteClean(ctx, func() bool {
				return all(func(e *registration.Encryption) bool { return e.On() && e.Counted })
			})
		}
		if err != nil && !failing && ctx.Err() == nil {
			t.log.Warn("the encryption of the saved regions cannot continue, and is tried again", zap.Error(err))
		}
		failing = err != nil
		select {
		case <-lost:
			return
		case <-tick.C:
		}
	}
}
