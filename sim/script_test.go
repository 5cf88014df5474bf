package sim

import (
	"bufio"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/raftstore"
	"github.com/shoal-kv/shoal/kv/raftstore/machine"
	"github.com/shoal-kv/shoal/sim/world"
)

// A script is a directed scenario: it arranges step by step what random faults would rarely cause. Each line
// contains one step; # begins a comment.
//
// Before the first other step:
//
//	stores 5 · replicas 5 · seed 7 · prevote off · lease off · loggc 5 · sleep 5 · stall off
//	memory 20000 · cache 1000 · ttl on (values can expire) · txn on (the cluster has transactional data)
//	keyspaces on                the cluster has keyspaces; merge accepts a key in quotes, with Go's escapes
//	memorylocks on              leaders keep pessimistic locks only in memory
//	pairs on                    requests for pair leases arrive; drop and keep let these pass
//	delay 2                     seconds for which plain writes may wait before they are applied
//	watch on                    a watcher follows the changes of transactions
//	own 4                       so many clients run transactions with Shoal's own client
//	versions 1                  seconds after which old versions of transactions' keys are deleted
//	report 2                    ticks between a leader's reports to the schedulers
//	measure 5                   ticks between two counts of a region's data; without it the size is unknown
//	rot on                      replicas are compared every 10 s, and a wrong one is rebuilt
//	election 3 · leasems 160
//		ticks of an election timeout, with a heartbeat each tick · a leader's longest lease
//	lost 3 · patience 5
//		seconds after which a silent store's peers are replaced, and after which a peer that waits for data is
//		given up
//
// The cluster, time and names:
//
//	begin                       start; every store gets its replica of the region, and there is a leader
//	let L leader                L is the store that leads; let A B follower: the others, by ID
//	run 500ms                   let time pass
//	region K                    the steps below concern the region that contains K; - is the first key
//	judge                       end all faults; the cluster must recover and pass all checks
//
// Clients; put, get and swap are sent to the region that contains their key, in the store's view:
//
//	put K V on X · del K on X · get K V on X
//		must succeed within 10 s; V may be - for a key that does not exist
//	fill N K on X · erase N K on X
//		N times a put of 1,000 bytes, at K0, K1, … · deletes them
//	try N put K V on X          starts it and continues; N names it. Also
//		get K · read K (as a replica) · del K · swap K OLD NEW · add Y · remove Y · merge K (into the neighbour
//		that contains K) · split K… · change C…, where C is +Y ^Y (a voter, a learner on store Y), -Y ~Y (remove,
//		make a learner of the peer on Y) or !Y (promote)
//	ttl 5s · limit 50ms         the puts and swaps below expire after this time; the requests below end after
//	                            it
//	await N ok|refused|open|V   the result of N: done, refused, no answer yet, or (get) the value V; waits up
//	                            to 10 s except for open
//
// Transactions, in a cluster with "txn on"; each step is one request to the region of its key. try may
// be put before it, and await also accepts the results in brackets:
//
//	timestamp T…                new timestamps of the schedulers, in this order; max is the greatest number
//		T+2m is two minutes ahead of T
//	get K V T on X              the value as of T
//	try N past K T on X         a stale read, which any replica answers that has closed T
//	prewrite K V T on X         locks K for the transaction that began at T; K,L are several keys. V may be -
//		for a delete, = for a lock that changes nothing, or ? for a key that must not exist. After T:
//		primary=K (if it is not the first key) · async[=K,L] (an asynchronous commit, with the other keys if the
//		primary one is among them) · 1pc (a commit in one phase) · locked=F (it holds pessimistic locks as of F) ·
//		absent=K (another key, which must not exist)
//	lock K T F on X             takes pessimistic locks as of F; after F: primary=K · wait · force
//	commit K T C on X           commits at C what T has locked
//	rollback K T on X
//	status K T NOW on X         the outcome of T on primary key K (alive, committed, rolled-back); after NOW:
//		pessimistic (the client has met a pessimistic lock) · caller=R (it reads at R)
//	secondaries K T on X        asks other keys of an asynchronous commit (locked, committed, rolled-back)
//	load K V T on X             ingests the value V, as if it had been committed at T
//	steady K 5s on X            commits K five times a second, for this time
//	view                        a new instance of Shoal's own client reads all keys, within 10 s
//	safe-point T                moves the safe point, and waits until all stores know it
//
// Faults:
//
//	kill X · start X · suspend X · resume X · kill all · start all
//	crash X keeping all|nothing a kill that all or none of the unsynced writes survive
//	copy X A B                  the disk of X, which is down or suspended; A is X, B the store on the copied
//	                            disk, and the first of them that starts is X from then on
//	set X tick 50ms · set X election 10 · set X lease 0s
//		the store's settings from its next start on
//	cut X Y · cut X -> Y · isolate X · heal
//		X or Y may be schedulers; isolate cuts a store off from the others, but not from the schedulers
//	drop TYPE X -> Y · keep TYPE X -> Y · pass
//		messages (MsgAppend, *) are lost, or kept until pass; X or Y may be *. With "fitting" after it, only
//		appends of a leader's own term that the receiver would accept; with "region", only those of the region
//		that the steps concern
//	late X 3s                   X receives appends after this delay
//	release                     kept messages are sent; the rules stay
//	forget · forget-rules       kept messages are lost, and the rules end · only the rules end
//	ticks off X · ticks on X · ticks off all · tick X N
//		a store without ticks never campaigns and sends no heartbeats; N ticks at once
//	hold WORKER X · free WORKER X
//		raft, log, apply, quick, snapshot: the worker stalls; front: swaps stop between reading and writing
//	refuse X · accept X         the store accepts no snapshots, or accepts them again
//	recover                     the stores that are down are lost permanently: an administrator recovers
//	                            their regions, until no region needs it
//	damage X                    the data of the region's replica on X counts as damaged, until it is replaced
//	rot X K                     the value of K, which contains "..", changes on the disk of X without an error
//	fail-sync X                 the next sync of the raft log fails; the page cache keeps its bytes
//	damage-log X · mend-log X   on a store that is down, a bit flips before valid batches · it flips back
//	usage X roomy|almost|already
//		the store's disk gets a size: it has room, or is almost full or full with what is stored now
//	until disk X roomy|almost|already
//		wait, up to 60 s, until it is
//	scheduler off · scheduler on
//	schedulers cut · schedulers suspend · schedulers grant · schedulers back
//		the leading one is cut off from the others, is suspended, is suspended between a grant and its answer,
//		or has its calendar turned back
//	schedulers idle             they only listen, and move nothing
//	schedulers heal · schedulers right
//		all are connected and run again; all have the right time again
//
// Expectations:
//
//	transfer X · expect leader X · expect follower X · expect no leader · expect peers N
//	until leader X · until follower X · until asleep X · until sound X
//		wait, up to 60 s
//	expect asleep X · expect awake X
//		the region's peer on X, or on all that are up
//	within 3s leader · within 30s settled · within 60s whole · within 12s sound
//		by then there is a leader, awake and ready · the scheduler's state of the cluster is complete and
//		correct, and leaders are evenly distributed · every region has all its replicas, on stores that are up,
//		and they are equal · no replica has a changed value
//	expect regions N · expect regions N on X
//	expect peer X (with data) · expect no peer X · expect nothing X (no peer of any region)
//	expect entries X below N    the size of the raft entries that the store keeps in memory, in bytes
//	expect resolved T on X      the watcher has all changes up to T, and a feed on X
//	expect disk X roomy|almost|already
//	expect full load K V T on X a store refuses the load because its disk is full
type script struct {
	c     *Cluster
	names map[string]*store
	tries map[string]*try
	hand  *world.Process
	rules []rule
	kept  []func()
	line  int
	// ttl and limit are the TTL and the time limit of the next requests; 0 means none.
	ttl, limit time.Duration
	// region is the ID of the region that the steps concern.
	region uint64
	// stamps has the timestamps by name.
	stamps map[string]uint64
}

const scriptHand = 301

// RunScript runs a script and reports its first failure.
func RunScript(text string, sink func(world.Entry)) (Result, error) {
	s := &script{
		names: map[string]*store{}, tries: map[string]*try{}, stamps: map[string]uint64{"max": math.MaxUint64},
	}
	cfg := Default(1)
	cfg.Clients, cfg.Replicas = 0, cfg.Stores
	pairLeases := false
	scan := bufio.NewScanner(strings.NewReader(text))
	for s.line = 1; scan.Scan(); s.line++ {
		words := strings.Fields(strings.SplitN(scan.Text(), "#", 2)[0])
		if len(words) == 0 {
			continue
		}
		var err error
		switch {
		case s.c == nil && words[0] == "begin":
			s.c = New(cfg, sink)
			s.c.pairLeases = pairLeases
			err = s.begin()
		case s.c == nil && strings.Join(words, " ") == "pairs on":
			pairLeases = true
		case s.c == nil:
			err = configure(&cfg, words)
		default:
			err = s.step(words)
		}
		if err == nil && s.c != nil && len(s.c.result.Violations) > 0 {
			err = errors.New(s.c.result.Violations[0])
		}
		if err != nil {
			var r Result
			if s.c != nil {
				r = s.c.finish()
			}
			return r, errors.Annotatef(err, "line %d: %s", s.line, strings.Join(words, " "))
		}
	}
	if s.c == nil {
		return Result{}, errors.New("the script does not begin")
	}
	r := s.c.finish()
	return r, r.Err()
}

func configure(cfg *Config, words []string) error {
	if len(words) != 2 {
		return errors.New("expected a setting and its value")
	}
	on := words[1] == "on"
	n, err := strconv.ParseUint(words[1], 10, 64)
	if err != nil && words[1] != "on" && words[1] != "off" {
		return err
	}
	switch words[0] {
	case "stores":
		cfg.Stores = int(n)
		cfg.Replicas = int(n)
	case "replicas":
		cfg.Replicas = int(n)
	case "seed":
		cfg.Seed = n
	case "prevote":
		cfg.Machine.PreVote = on
	case "lease":
		if !on {
			cfg.Machine.LeaseDuration = 0
		}
	case "ttl":
		cfg.TTL = on
	case "txn":
		cfg.Txn = on
	case "memorylocks":
		if on {
			cfg.LocksInMemory = 1 << 20
		}
	case "own":
		cfg.Clients, cfg.OwnClient, cfg.Gather = int(n), 1, 5*time.Millisecond
	case "watch":
		cfg.Watched = on
	case "keyspaces":
		cfg.Keyspaces = on
	case "versions":
		cfg.VersionLife = time.Duration(n) * time.Second
	case "report":
		cfg.Machine.RegionHeartbeatTicks = int(n)
	case "rot":
		cfg.Faults = map[string]float64{"rot": 1}
	case "loggc":
		cfg.Machine.LogGC.Threshold, cfg.Machine.LogGC.Count = max(1, n/2), n
	case "lost":
		cfg.LostAfter = time.Duration(n) * time.Second
	case "patience":
		cfg.SnapshotPatience = time.Duration(n) * time.Second
	case "delay":
		cfg.Machine.ApplyDelay = machine.Instant(time.Duration(n) * time.Second)
	case "sleep":
		cfg.Machine.HibernateTicks = int(n)
	case "memory":
		cfg.Machine.Raft.MaxMemory = n
	case "cache":
		cfg.Machine.Raft.MaxCached = n
	case "stall":
		cfg.Machine.StallTicks = int(n)
	case "maxmsg":
		cfg.Machine.Raft.MaxSizePerMsg = n
	case "election":
		cfg.Machine.ElectionTicks, cfg.Machine.HeartbeatTicks = int(n), 1
	case "measure":
		const never = 1 << 30
		cfg.Machine.Split = machine.SplitLimits{
			MaxSize: never, SplitSize: never, MaxKeys: never, SplitKeys: never, Diff: 1 << 20, Batch: 1, CheckTicks: int(n),
		}
	case "leasems":
		cfg.Machine.LeaseDuration = machine.Instant(n) * machine.Instant(time.Millisecond)
	default:
		return errors.Errorf("unknown setting %s", words[0])
	}
	return nil
}

func (s *script) begin() error {
	s.hand = s.c.w.NewProcess(scriptHand, "hand")
	s.hand.Start()
	s.c.filter = s.filter
	s.c.Boot()
	s.region = s.c.home
	return s.until(60*time.Second, func() bool {
		l := s.leader()
		if l == nil {
			return false
		}
		v := l.st.View(s.region)
		if len(v.Region.Peers) != s.c.cfg.Replicas || slices.ContainsFunc(v.Region.Peers, learns) {
			return false
		}
		for _, p := range v.Region.Peers {
			if w := s.c.storeWith(p.StoreId).st.View(s.region); w == nil || !w.Initialized || w.Log.Applied < v.Log.Applied {
				return false
			}
		}
		return true
	})
}

// leader returns the store that leads in the highest term, or nil.
func (s *script) leader() *store {
	var best *store
	for _, st := range s.c.stores {
		if !st.p.Up() {
			continue
		}
		if v := st.st.View(s.region); v != nil && v.IsLeader && v.Ready &&
			(best == nil || v.Term > best.st.View(s.region).Term) {
			best = st
		}
	}
	return best
}

// until runs the simulation until cond holds.
func (s *script) until(limit time.Duration, cond func() bool) error {
	s.c.w.RunWhile(s.c.w.Now()+world.Time(limit), func() bool { return !cond() })
	if len(s.c.result.Violations) > 0 {
		return errors.New(s.c.result.Violations[0])
	}
	if !cond() {
		return errors.Errorf("it did not happen within %s", limit)
	}
	return nil
}

// find returns a store by its name or number.
func (s *script) find(name string) (*store, error) {
	if st := s.names[name]; st != nil {
		return st, nil
	}
	n, err := strconv.Atoi(name)
	if err != nil || n < 1 || n > len(s.c.stores) {
		return nil, errors.Errorf("no store is called %s", name)
	}
	return s.c.stores[n-1], nil
}

// several returns the stores that a word selects: all, *, or one.
func (s *script) several(name string) ([]*store, error) {
	if name == "all" || name == "*" {
		return s.c.stores, nil
	}
	st, err := s.find(name)
	return []*store{st}, err
}

func (s *script) step(w []string) error {
	do, ok := scriptSteps[w[0]]
	if !ok {
		return errors.Errorf("there is no step called %s", w[0])
	}
	if len(w)-1 < do.words {
		return errors.Errorf("%s needs %d words", w[0], do.words)
	}
	return do.run(s, w[1:])
}

// scriptSteps are the steps, each with the smallest number of words that it needs.
var scriptSteps = map[string]struct {
	words int
	run   func(*script, []string) error
}{
	"let":   {2, (*script).let},
	"run":   {1, (*script).pass},
	"put":   {4, func(s *script, w []string) error { return s.must("put", w) }},
	"get":   {4, func(s *script, w []string) error { return s.must("get", w) }},
	"del":   {3, func(s *script, w []string) error { return s.must("del", w) }},
	"fill":  {4, (*script).fill},
	"erase": {4, (*script).erase},

	"timestamp":   {1, (*script).timestamps},
	"view":        {0, (*script).viewAll},
	"safe-point":  {1, (*script).moveSafePoint},
	"prewrite":    {5, func(s *script, w []string) error { return s.must("prewrite", w) }},
	"lock":        {5, func(s *script, w []string) error { return s.must("lock", w) }},
	"commit":      {5, func(s *script, w []string) error { return s.must("commit", w) }},
	"rollback":    {4, func(s *script, w []string) error { return s.must("rollback", w) }},
	"status":      {5, func(s *script, w []string) error { return s.must("status", w) }},
	"secondaries": {4, func(s *script, w []string) error { return s.must("secondaries", w) }},
	"load":        {5, (*script).load},
	"steady":      {4, (*script).steady},
	"late":        {2, (*script).makeLate},

	"try":          {4, (*script).tryIt},
	"await":        {2, (*script).await},
	"kill":         {1, func(s *script, w []string) error { return s.each(w[0], (*store).kill) }},
	"start":        {1, func(s *script, w []string) error { return s.each(w[0], (*store).start) }},
	"copy":         {3, (*script).copyDisk},
	"suspend":      {1, func(s *script, w []string) error { return s.each(w[0], func(st *store) { st.p.Suspend() }) }},
	"resume":       {1, func(s *script, w []string) error { return s.each(w[0], func(st *store) { st.p.Resume() }) }},
	"set":          {3, (*script).set},
	"crash":        {3, (*script).crash},
	"cut":          {2, (*script).cut},
	"isolate":      {1, (*script).isolate},
	"heal":         {0, func(s *script, _ []string) error { s.c.net.HealAll(); return nil }},
	"drop":         {4, func(s *script, w []string) error { return s.addRule(w, false) }},
	"keep":         {4, func(s *script, w []string) error { return s.addRule(w, true) }},
	"pass":         {0, (*script).letPass},
	"forget":       {0, (*script).forget},
	"release":      {0, (*script).release},
	"forget-rules": {0, func(s *script, _ []string) error { s.rules = nil; return nil }},
	"tick":         {2, (*script).tick},
	"scheduler": {1, func(s *script, w []string) error {
		s.c.sched.power(w[0] == "on")
		return nil
	}},
	"schedulers": {1, (*script).schedulers},
	"ticks": {2, func(s *script,
		w []string,
	) error {
		return s.each(w[1], func(st *store) { st.still = w[0] == "off" })
	}},
	"ttl":      {1, func(s *script, w []string) (err error) { s.ttl, err = time.ParseDuration(w[0]); return err }},
	"limit":    {1, func(s *script, w []string) (err error) { s.limit, err = time.ParseDuration(w[0]); return err }},
	"hold":     {2, func(s *script, w []string) error { return s.hold(w, true) }},
	"free":     {2, func(s *script, w []string) error { return s.hold(w, false) }},
	"transfer": {1, (*script).transfer},
	"expect":   {2, (*script).expect},
	"until":    {2, (*script).untilRole},
	"within":   {2, (*script).within},
	"region":   {1, (*script).choose},
	"refuse": {1, func(s *script,
		w []string,
	) error {
		return s.each(w[0], func(st *store) { st.disk.Refuses = true })
	}},
	"accept": {1, func(s *script,
		w []string,
	) error {
		return s.each(w[0], func(st *store) { st.disk.Refuses = false })
	}},
	"usage":      {2, (*script).setUsage},
	"fail-sync":  {1, (*script).failSync},
	"damage-log": {1, (*script).damageLog},
	"mend-log":   {1, (*script).mendLog},
	"damage":     {1, (*script).damage},
	"rot":        {2, (*script).spoil},
	"recover":    {0, (*script).recoverRegions},
	"judge":      {0, (*script).judge},
}

func (s *script) each(name string, do func(*store)) error {
	list, err := s.several(name)
	if err == nil {
		for _, st := range list {
			do(st)
		}
	}
	return err
}

func (s *script) let(w []string) error {
	names, role := w[:len(w)-1], w[len(w)-1]
	l := s.leader()
	if l == nil {
		return errors.New("there is no leader")
	}
	if role == "leader" {
		s.names[names[0]] = l
		return nil
	}
	for _, st := range s.c.stores {
		if st != l && len(names) > 0 {
			s.names[names[0]], names = st, names[1:]
		}
	}
	return nil
}

func (s *script) pass(w []string) error {
	d, err := time.ParseDuration(w[0])
	if err == nil {
		s.c.w.RunUntil(s.c.w.Now() + world.Time(d))
	}
	return err
}

func (s *script) crash(w []string) error {
	return s.each(w[0], func(st *store) {
		keepAll := w[2] == "all"
		st.disk.Keep = func(n int) int {
			if keepAll {
				return n
			}
			return 0
		}
		st.kill()
		st.disk.Keep = nil
	})
}

func (s *script) copyDisk(w []string) error {
	st, err := s.find(w[0])
	if err != nil || st.p.Up() && !st.p.Suspended() {
		return errors.Errorf("the store is neither down nor suspended (%v)", err)
	}
	s.names[w[1]], s.names[w[2]] = st, st.copied()
	return nil
}

func (s *script) tick(w []string) error {
	n, err := strconv.Atoi(w[1])
	if err != nil {
		return err
	}
	return s.each(w[0], func(st *store) {
		for range n {
			st.ended(st.step.Tick())
			st.pump()
			s.c.w.RunUntil(s.c.w.Now() + world.Time(2*time.Millisecond))
		}
	})
}

var scriptWorkers = map[string]raftstore.WorkerKind{
	"raft": raftstore.RaftWorker, "log": raftstore.LogWriter, "apply": raftstore.ApplyWorker,
	"quick": raftstore.QuickJobs, "snapshot": raftstore.SnapshotJobs,
}

func (s *script) hold(w []string, hold bool) error {
	if w[0] == "front" {
		return s.each(w[1], func(st *store) { st.front.hold(hold) })
	}
	kind, ok := scriptWorkers[w[0]]
	if !ok {
		return errors.Errorf("there is no worker called %s", w[0])
	}
	return s.each(w[1], func(st *store) {
		st.stalled[kind] = hold
		st.pump()
	})
}

func (s *script) transfer(w []string) error {
	to, err := s.find(w[0])
	l := s.leader()
	if err != nil || l == nil {
		return errors.Errorf("no leader, or %v", err)
	}
	v := l.st.View(s.region)
	for _, p := range v.Region.Peers {
		if p.StoreId == to.id {
			l.st.Admin(&machine.AdminRequest{RegionID: s.region, Op: machine.TransferLeader{To: p}})
			l.pump()
			return nil
		}
	}
	return errors.New("the store has no peer")
}
