package sim

import (
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/sim/world"
)

// This file has the steps for a watcher and for late followers.

// makeLate delays the appends that a store receives.
func (s *script) makeLate(w []string) error {
	late, err := time.ParseDuration(w[1])
	if err != nil {
		return err
	}
	return s.each(w[0], func(st *store) { st.late = late })
}

// steady commits a key five times a second, for some time.
func (s *script) steady(w []string) error {
	d, err := time.ParseDuration(w[1])
	const name = "steady"
	for end := s.c.w.Now() + world.Time(d); err == nil && s.c.w.Now() < end; {
		if err = s.timestamps([]string{name}); err == nil {
			err = s.must("prewrite", []string{w[0], "1", name, "1pc", "on", w[3]})
		}
		s.c.w.RunUntil(s.c.w.Now() + world.Time(200*time.Millisecond))
	}
	return err
}

// expectResolved checks that the watcher has all changes up to a timestamp, from the feed of a store.
func (s *script) expectResolved(w []string) error {
	if len(w) != 3 || !s.c.cfg.Watched || s.c.txns.watcher == nil {
		return errors.New("expect resolved T on X needs a watcher")
	}
	st, err := s.find(w[2])
	if err != nil {
		return err
	}
	watcher := s.c.txns.watcher
	if to := watcher.streams[st.id]; to == nil || len(to.feeds) == 0 {
		return errors.Errorf("the watcher has no feed on store %d", st.id)
	}
	if resolved, want := watcher.ranges.Least(), s.stamps[w[0]]; resolved < want {
		return errors.Errorf("the watcher has resolved only %s, not %s", stamp(resolved), stamp(want))
	}
	return nil
}
