package usage

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shoal-kv/shoal/proto/keyspace"
)

const (
	// maxClients limits the table of clients. When it is full, clients that have been idle for forgetAfter are
	// removed, at most once in sweepEvery. New clients without a place share one line.
	maxClients  = 2048
	forgetAfter = 10 * time.Minute
	sweepEvery  = 10 * time.Second
	// longestName limits the names in the table, and longestKey the samples' keys, in bytes.
	longestName = 100
	longestKey  = 32
	// maxSamples is the number of samples that are kept.
	maxSamples = 1024
)

// Recorder records the usage of a store. Its methods are safe for concurrent use.
type Recorder struct {
	began time.Time
	tags  tagTable

	mu      sync.Mutex // taken after that of a meter
	meters  map[*Meter]struct{}
	clients map[Client]*account
	swept   time.Time
	samples []sample // a ring once it is full; next is its oldest sample
	next    int
}

type account struct {
	Amount
	last time.Time
}

// sample is a Sample that needs no memory of its own.
type sample struct {
	at       time.Time
	keyspace uint32
	length   int
	key      [longestKey]byte
	Amount
}

// NewRecorder returns a recorder that counts from now on.
func NewRecorder(now time.Time) *Recorder {
	return &Recorder{
		began: now, tags: tagTable{accounts: make(map[Tag]*account)},
		meters: make(map[*Meter]struct{}), clients: make(map[Client]*account),
	}
}

// Add records requests of a client. key is the key of one of them, as clients of the API version send it; nil
// if it is unknown.
func (r *Recorder) Add(now time.Time, by Client, a Amount, key []byte, version keyspace.Layout) {
	by.Keyspace, key = split(key, version)
	r.add(now, by, a, key)
}

// split returns the keyspace of a key, and the key without its prefix.
func split(key []byte, version keyspace.Layout) (uint32, []byte) {
	if id, ok := keyspace.IDOf(key); ok && version == keyspace.V2 {
		return id, key[len(keyspace.Prefix(keyspace.Raw, id)):]
	}
	return NoKeyspace, key
}

func (r *Recorder) add(now time.Time, by Client, a Amount, key []byte) {
	if a == (Amount{}) {
		return
	}
	by.Certificate, by.Address = short(by.Certificate), short(by.Address)
	r.mu.Lock()
	defer r.mu.Unlock()
	of := r.account(now, by)
	of.Amount.Add(a)
	of.last = now
	if len(key) == 0 {
		return
	}
	if len(r.samples) < maxSamples {
		r.samples = append(r.samples, sample{})
	}
	s := &r.samples[r.next]
	r.next = (r.next + 1) % maxSamples
	*s = sample{at: now, keyspace: by.Keyspace, Amount: a}
	s.length = copy(s.key[:], key)
}

// account returns the account of a client, or the shared one if the table is full.
func (r *Recorder) account(now time.Time, by Client) *account {
	if of := r.clients[by]; of != nil {
		return of
	}
	if len(r.clients) >= maxClients && now.Sub(r.swept) >= sweepEvery {
		r.swept = now
		maps.DeleteFunc(r.clients, func(_ Client, of *account) bool { return now.Sub(of.last) >= forgetAfter })
	}
	if len(r.clients) >= maxClients {
		by = Client{Keyspace: NoKeyspace}
	}
	of := r.clients[by]
	if of == nil {
		of = &account{}
		r.clients[by] = of
	}
	return of
}

// Report returns the usage so far.
func (r *Recorder) Report(now time.Time) Report {
	r.mu.Lock()
	open := slices.Collect(maps.Keys(r.meters))
	r.mu.Unlock()
	for _, m := range open { // order-free: their sums are added
		m.flush(now)
	}
	report := Report{Seconds: now.Sub(r.began).Seconds(), Clients: []Total{}, Samples: []Sample{}, Tags: r.tags.totals()}
	r.mu.Lock()
	defer r.mu.Unlock()
	for by, of := range r.clients { // order-free: sorted below
		report.Clients = append(report.Clients, Total{by, of.Amount})
	}
	slices.SortFunc(report.Clients, func(a, b Total) int {
		return cmp.Or(cmp.Compare(a.Keyspace, b.Keyspace), cmp.Compare(a.Certificate, b.Certificate),
			cmp.Compare(a.Address, b.Address))
	})
	for i := range r.samples {
		s := &r.samples[(r.next+i)%len(r.samples)]
		report.Samples = append(report.Samples, Sample{
			Seconds: s.at.Sub(r.began).Seconds(), Keyspace: s.keyspace, Key: slices.Clone(s.key[:s.length]), Amount: s.Amount,
		})
	}
	return report
}

// Open returns a meter for a stream of requests. The caller must close it.
func (r *Recorder) Open(by Client) *Meter {
	by.Keyspace = NoKeyspace
	m := &Meter{recorder: r, by: by}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.meters[m] = struct{}{}
	return m
}

func short(name string) string {
	if len(name) > longestName {
		name = strings.ToValidUTF8(name[:longestName], "")
	}
	return name
}

// A Meter passes its sum on with the first request after any of these.
const (
	passRequests = 256
	passReadTime = time.Millisecond
	passBytes    = 256 << 10
	passAfter    = 100 * time.Millisecond
)

// Meter adds up the usage of one stream. Its methods are safe for concurrent use. A nil Meter counts nothing.
//
// The keys of a stream nearly always belong to one keyspace, because each client has only one. If they do
// not, the sum counts for the keyspace of the key with which it is passed on.
type Meter struct {
	recorder *Recorder

	mu     sync.Mutex
	by     Client // with the keyspace of the last key
	key    []byte // the beginning of the last key
	sum    Amount
	passed time.Time
}

// Add adds requests. It reports whether the caller must now call Pass with the key of one of them.
func (m *Meter) Add(now time.Time, a Amount) (pass bool) {
	if m == nil {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sum.Add(a)
	return m.sum.Reads+m.sum.Writes >= passRequests || m.sum.ReadTime >= passReadTime ||
		m.sum.ReadBytes+m.sum.WrittenBytes >= passBytes || now.Sub(m.passed) >= passAfter
}

// Pass passes the sum on to the recorder. key is as in Recorder.Add.
func (m *Meter) Pass(now time.Time, key []byte, version keyspace.Layout) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(key) > 0 {
		m.by.Keyspace, key = split(key, version)
		m.key = append(m.key[:0], key[:min(longestKey, len(key))]...)
	}
	m.recorder.add(now, m.by, m.sum, m.key)
	m.sum, m.passed = Amount{}, now
}

// flush passes the sum on with the last key.
func (m *Meter) flush(now time.Time) { m.Pass(now, nil, keyspace.V1) }

// Close passes the rest on, and ends the meter.
func (m *Meter) Close(now time.Time) {
	m.flush(now)
	m.recorder.mu.Lock()
	defer m.recorder.mu.Unlock()
	delete(m.recorder.meters, m)
}
