package playground

import (
	"cmp"
	"os"
	"slices"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/cli/daemon"
	"github.com/shoal-kv/shoal/local"
)

// members starts and stops stores, as processes or inside this process.
type members interface {
	// start starts a store.
	start(s *spec) error
	// stop stops a store, and returns after it has ended.
	stop(s *spec) error
	// written saves the command lines of the current stores and schedulers.
	written() error
	// pid returns the process id; running reports whether the store or scheduler runs.
	pid(s *spec) int
	running(s *spec) bool
}

// describe returns all stores and schedulers.
func (p *playground) describe() parts {
	all := parts{PD: addresses(p.specs), Dir: p.dir, Files: p.files}
	for _, s := range p.specs {
		all.Parts = append(all.Parts, part{s.name, s.addr, s.status, p.members.pid(s), s.store, p.members.running(s)})
	}
	return all
}

// grow starts n more stores, each with the first free number.
func (p *playground) grow(n int) (parts, error) {
	added := parts{PD: addresses(p.specs), Dir: p.dir, Files: p.files}
	if have := len(p.specs) - p.Schedulers; have+n > maxStores {
		return added, errors.Errorf("there are %d stores, and a playground has at most %d", have, maxStores)
	}
	for range n {
		s, err := p.place()
		if err != nil {
			return added, err
		}
		if err := p.members.start(s); err != nil {
			return added, err
		}
		p.specs = append(p.specs, s)
		p.printf("%s was added at %s\n", s.name, s.addr)
		added.Parts = append(added.Parts, part{s.name, s.addr, s.status, p.members.pid(s), true, true})
	}
	return added, p.members.written()
}

// place plans a store with the first number that is free, and whose ports are: another playground may have
// the next ports.
func (p *playground) place() (*spec, error) {
	var first error
	for i := range maxStores {
		if slices.ContainsFunc(p.specs, func(s *spec) bool { return s.name == local.StoreName(i) }) {
			continue
		}
		s := p.planStore(p.dir, addresses(p.specs), i)
		err := requireFree([]*spec{s})
		if err == nil || daemon.Holder(s.dir, s.args[0]) != 0 {
			return s, err
		}
		first = cmp.Or(first, err)
	}
	return nil, cmp.Or(first, errors.New("no place is free"))
}

// shrink stops a drained store and deletes its data, because a removed store can never join again.
func (p *playground) shrink(name string) error {
	at := slices.IndexFunc(p.specs, func(s *spec) bool { return s.store && s.name == name })
	if at < 0 {
		return errors.Errorf("there is no store %s here", name)
	}
	s := p.specs[at]
	if err := p.members.stop(s); err != nil {
		return err
	}
	p.specs = slices.Delete(p.specs, at, at+1)
	p.printf("%s was removed, and its data\n", s.name)
	if err := p.members.written(); err != nil {
		return err
	}
	return errors.WithStack(os.RemoveAll(s.dir))
}
