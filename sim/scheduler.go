package sim

import (
	"context"
	"fmt"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/raftstore"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/cluster"
	"github.com/shoal-kv/shoal/scheduler/election"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/sim/world"
)

// schedulers is the scheduler group: processes, each with a member of one modelled etcd. The product's code
// makes the decisions of the leader (scheduler/machine) and decides which member may lead
// (scheduler/election).
//
//	scheduler_etcd.go      the map with its leases, and the election of etcd's leader
//	scheduler_lead.go      campaign, renew, lose
//	scheduler_term.go      the shell around a leader's machine
//	scheduler_client.go    finding the leader, and requests to it
//	scheduler_register.go  the registration of a store
//	scheduler_stream.go    region heartbeats, and orders to stores
//	scheduler_check.go     the invariants
//	scheduler_probe.go     processes that continuously request timestamps and ids
type schedulers struct {
	c       *Cluster
	members []*scheduler
	etcd    *etcd
	clients map[*world.Process]*schedulerClient
	links   map[uint64]*link
	grants  grants
	probes  []*probe
	// founder sends the requests that are needed before a store runs.
	founder *world.Process
	// off is set while the group is turned off intentionally.
	off     bool
	foreign uint64
}

const (
	firstScheduler = 101
	founderID      = 191
	clusterID      = 7
	// longLease is the lease of the third scheduler, and the default of release 0.7.0. The others have the
	// product's default.
	longLease = 2 * time.Second
	// timestampWindow is the product's default.
	timestampWindow = 3 * time.Second
	// founding limits the time for the group's answers before a store exists.
	founding = 30 * time.Second
)

func newSchedulers(c *Cluster) *schedulers {
	g := &schedulers{
		c: c, clients: make(map[*world.Process]*schedulerClient), links: make(map[uint64]*link),
		founder: c.w.NewProcess(founderID, "founder"),
	}
	for i := range max(1, c.cfg.Schedulers) {
		s := &scheduler{g: g, p: c.w.NewProcess(firstScheduler+i, schedulerName(i+1)), lease: election.DefaultLease}
		if i == 2 {
			s.lease = longLease
		}
		g.members = append(g.members, s)
	}
	g.etcd = newEtcd(g)
	for i := range probeCount {
		g.probes = append(g.probes, newProbe(g, i))
	}
	return g
}

func schedulerName(id int) string { return fmt.Sprintf("scheduler-%d", id) }

// scheduler is one process of the group.
type scheduler struct {
	g     *schedulers
	p     *world.Process
	lease time.Duration
	// key is the leader key in the view of this member's etcd, which is slightly outdated, and more so when the
	// member is cut off.
	key leaderKey

	// The state since the last start.
	candidate election.Candidate
	// leadsEtcd is set if this member considers itself the leader of etcd. moves counts the changes of etcd's
	// leader that it knows, and looked those that its candidate knows.
	leadsEtcd     bool
	moves, looked int
	// knows is the leading scheduler that this member knows, or nil.
	knows *scheduler
	term  *schedulerTerm
}

func (g *schedulers) start() {
	for _, s := range g.members {
		s.start()
	}
	g.etcd.tick()
	g.founder.Start()
}

// founded is called when the first store starts. From then on etcd may be slow, and the probes run.
func (g *schedulers) founded() {
	if g.etcd.hiccups == 0 {
		g.etcd.hiccups = 0.001
		for _, p := range g.probes {
			p.start()
		}
	}
}

func (s *scheduler) start() {
	if s.p.Up() {
		return
	}
	s.p.Start()
	s.candidate = election.Candidate{Lease: s.lease}
	s.leadsEtcd, s.moves, s.looked, s.knows, s.term = false, 0, 0, nil, nil
	s.p.Soon(world.Between(s.g.etcd.rng, 0, campaignEvery), s.campaign)
}

// kill ends the process like a signal: its connections are closed, and the other sides notice it if the
// network allows that.
func (s *scheduler) kill() {
	if !s.p.Up() {
		return
	}
	if t := s.term; t != nil {
		t.over = true
		t.breakStreams()
	}
	s.p.Kill()
}

// processes returns the group's processes.
func (g *schedulers) processes() []*world.Process {
	var ps []*world.Process
	for _, s := range g.members {
		ps = append(ps, s.p)
	}
	return ps
}

// member returns the scheduler in a process, or nil.
func (g *schedulers) member(p *world.Process) *scheduler {
	for _, s := range g.members {
		if s.p == p {
			return s
		}
	}
	return nil
}

// power turns the whole group off or on.
func (g *schedulers) power(on bool) {
	g.off = !on
	for _, s := range g.members {
		if on {
			s.start()
		} else {
			s.kill()
		}
	}
}

// leading returns the term that is being served at present, or nil.
func (g *schedulers) leading() *schedulerTerm {
	for _, s := range g.members {
		if t := s.term; t != nil && s.p.Up() && t.serves() && t.ownsKey() {
			return t
		}
	}
	return nil
}

// foreignID returns an ID that no scheduler allocates.
func (g *schedulers) foreignID() uint64 {
	g.foreign++
	return 1<<40 + g.foreign
}

func (s *scheduler) now() time.Time { return time.Unix(0, s.p.Monotonic()) }

// registry returns the group's interface for a store that does not run yet. Each call runs the simulation
// until the answer arrives, so it must not be used within an event.
func (g *schedulers) registry() raftstore.Registry { return (*registry)(g) }

type registry schedulers

// await sends a request from the founder and waits for the answer.
func (r *registry) await(do func(t *schedulerTerm, answer func(any))) any {
	var res any
	waiting := true
	(*schedulers)(r).client(r.founder).call(founding, do, func(a any) { res, waiting = a, false })
	r.c.w.RunWhile(r.c.w.Now()+2*world.Time(founding), func() bool { return waiting })
	if res == nil {
		r.c.violate("no scheduler answers before there is a fault")
		return errors.New("no scheduler answers")
	}
	return res
}

// awaitDone is await for a request whose answer is only an error or nil.
func (r *registry) awaitDone(do func(t *schedulerTerm, done func(error))) error {
	res := r.await(func(t *schedulerTerm, answer func(any)) {
		do(t, func(err error) {
			if err == nil {
				answer(true)
			} else {
				answer(err)
			}
		})
	})
	err, _ := res.(error)
	return err
}

// ClusterID implements raftstore.Registry.
func (r *registry) ClusterID() uint64 { return clusterID }

// AllocID implements raftstore.Registry.
func (r *registry) AllocID(context.Context) (uint64, error) {
	res := r.await(func(t *schedulerTerm, answer func(any)) { t.allocIDs(1, answer) })
	if ids, ok := res.(idRange); ok {
		return ids.first, nil
	}
	return 0, res.(error)
}

// IsBootstrapped implements raftstore.Registry.
func (r *registry) IsBootstrapped(context.Context) (bool, error) {
	res := r.await(func(t *schedulerTerm, answer func(any)) { answer(t.m.Bootstrapped()) })
	if yes, ok := res.(bool); ok {
		return yes, nil
	}
	return false, res.(error)
}

// Bootstrap implements raftstore.Registry.
func (r *registry) Bootstrap(_ context.Context, s *metapb.Store, first *metapb.Region) error {
	r.c.home = first.Id
	return r.awaitDone(func(t *schedulerTerm, done func(error)) {
		t.change(func(at machine.Now) (*machine.Save, error) {
			return t.m.Bootstrap(s, r.c.stores[0].self(), first, at)
		}, done)
	})
}

// GetRegionByID implements raftstore.Registry.
func (r *registry) GetRegionByID(_ context.Context, id uint64) (*metapb.Region, *metapb.Peer, error) {
	res := r.await(func(t *schedulerTerm, answer func(any)) { answer(located{t.m.Cluster.Region(id)}) })
	if l, ok := res.(located); ok {
		meta, leader := l.split()
		return meta, leader, nil
	}
	return nil, nil, res.(error)
}

// putStore registers a store during the set-up, and returns the schedulers' answer.
func (g *schedulers) putStore(s *metapb.Store, self registration.Store) registration.Cluster {
	res := (*registry)(g).await(func(t *schedulerTerm, answer func(any)) {
		t.change(func(at machine.Now) (*machine.Save, error) { return t.m.PutStore(s, self, at) },
			func(err error) { reply(t.cluster(), err, answer) })
	})
	told, ok := res.(registration.Cluster)
	if !ok {
		g.c.violate("store %d cannot be registered: %v", s.Id, res)
	}
	return told
}

// located is a region, or nil.
type located struct{ r *cluster.Region }

func (l located) split() (*metapb.Region, *metapb.Peer) {
	if l.r == nil {
		return nil, nil
	}
	return l.r.Meta, l.r.Leader
}
