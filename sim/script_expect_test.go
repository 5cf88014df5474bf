package sim

import (
	"strconv"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/sim/world"
)

func (s *script) expect(w []string) error {
	switch {
	case w[0] == "no" && w[1] == "peer" || w[0] == "peer":
		return s.expectPeer(w[len(w)-1], w[0] == "peer")
	case w[0] == "regions":
		return s.expectRegions(w[1:])
	case w[0] == "disk":
		return s.expectUsage(w[1:])
	case w[0] == "full" && w[1] == "load" && len(w) == 7:
		return s.expectFull(s.load(w[2:]))
	case w[0] == "resolved":
		return s.expectResolved(w[1:])
	case w[0] == "entries":
		return s.expectEntries(w[1:])
	case w[0] == "nothing":
		return s.expectNothing(w[1])
	case w[0] == "no":
		if l := s.leader(); l != nil {
			return errors.Errorf("store %d leads", l.id)
		}
	case w[0] == "leader":
		want, err := s.find(w[1])
		if l := s.leader(); err != nil || l != want {
			return errors.Errorf("another leads, or none (%v)", err)
		}
	case w[0] == "follower":
		st, err := s.find(w[1])
		if err != nil || st.st.View(s.region).IsLeader {
			return errors.Errorf("it leads (%v)", err)
		}
	case w[0] == "peers":
		l := s.leader()
		if l == nil || strconv.Itoa(len(l.st.View(s.region).Region.Peers)) != w[1] {
			return errors.New("there are others, or there is no leader")
		}
	case w[0] == "asleep" || w[0] == "awake":
		if is, err := s.asleep(w[1]); err != nil || is != (w[0] == "asleep") {
			return errors.Errorf("asleep: %t (%v)", is, err)
		}
	default:
		return errors.New("cannot expect that")
	}
	return nil
}

func (s *script) untilRole(w []string) error {
	if w[0] == "disk" && len(w) == 3 {
		return s.untilUsage(w[1], w[2])
	}
	if w[0] == "asleep" {
		return s.until(60*time.Second, func() bool {
			is, err := s.asleep(w[1])
			return is && err == nil
		})
	}
	st, err := s.find(w[1])
	if err != nil {
		return err
	}
	return s.until(60*time.Second, func() bool {
		if !st.p.Up() {
			return false
		}
		v := st.st.View(s.region)
		if w[0] == "sound" {
			return v != nil && v.Initialized && !v.Damaged
		}
		return v != nil && v.IsLeader == (w[0] == "leader")
	})
}

// asleep reports whether the region's peers on these stores hibernate. It ignores stores that are down.
func (s *script) asleep(name string) (bool, error) {
	list, err := s.several(name)
	for _, st := range list {
		if err == nil && st.p.Up() {
			if v := st.st.View(s.c.home); v == nil || !v.Asleep {
				return false, nil
			}
		}
	}
	return true, err
}

func (s *script) within(w []string) error {
	d, err := time.ParseDuration(w[0])
	if err != nil {
		return err
	}
	if check, ok := map[string]func() string{"settled": s.c.sched.settled, "whole": s.c.lacking, "sound": s.c.rotten}[w[1]]; ok {
		var what string
		err := s.until(d, func() bool {
			what = check()
			return what == ""
		})
		return errors.Annotate(err, what)
	}
	return s.until(d, func() bool {
		l := s.leader()
		return l != nil && !l.st.View(s.c.home).Asleep
	})
}

// judge ends all faults of the script, and checks that the cluster recovers.
func (s *script) judge([]string) error {
	if err := s.letPass(nil); err != nil {
		return err
	}
	s.c.net.HealAll()
	for _, st := range s.c.stores {
		st.p.Resume()
		st.still = false
		clear(st.stalled)
		st.start()
		st.pump()
	}
	if err := s.until(60*time.Second, func() bool { return s.leader() != nil }); err != nil {
		return err
	}
	for _, cl := range s.c.clients {
		cl.resting = true
	}
	s.c.w.RunUntil(s.c.w.Now() + world.Time(5*time.Second))
	s.c.drain()
	s.c.compareReplicas()
	return nil
}
