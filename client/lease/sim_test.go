package lease

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// simulation lets holders, plain writers and sweepers run under faults. It judges each commit by what the
// clients were told, and by the real time, which the code under test does not see.
type simulation struct {
	*world
	sweepers []*process
	// restores is set if restores are among the faults.
	restores bool
	// clientsEnd is when the clients stop.
	clientsEnd time.Duration
	holders    map[ID]*holder
	// promises describe each value that a client has tried to write. Only a plain put repeats a value.
	promises map[string]promise
	// token is that of the last fenced write.
	token  uint64
	events map[string]int
}

type holder struct {
	ttl time.Duration
	// safe is the time before which the lease must not expire. graceful is the same after an outage.
	safe, graceful time.Duration
	// disturbed counts the faults since the last renewal.
	disturbed                  int
	revoking, ended, oldBackup bool
}

// promise has a lease, or the time before which the value must stay. The zero value is permanent.
type promise struct {
	lease ID
	until time.Duration
}

func (s *simulation) require(holds bool, format string, args ...any) {
	if !holds && !s.t.Failed() {
		s.t.Errorf("at %v: %s", s.now, fmt.Sprintf(format, args...))
	}
}

func (s *simulation) value(p promise) []byte {
	value := strconv.Itoa(len(s.promises))
	s.promises[value] = p
	return []byte(value)
}

func (s *simulation) someKey() []byte { return fmt.Append(nil, "user/", s.rand.IntN(8)) }

func (s *simulation) judge(writes []Row) {
	s.require(!s.mark.Restoring, "a commit has changed the checksum of a restore")
	deleted := make(map[ID]int)
	for _, row := range writes {
		key := string(row.Key)
		old := s.at(key, s.ts).Value
		switch p := s.promises[string(old)]; {
		case Rows().Contains(row.Key) && row.Value != nil:
			s.judgeLease(row)
		case key == "fenced":
			token, _ := strconv.ParseUint(string(row.Value), 10, 64)
			s.require(token >= s.token, "the fencing token has fallen")
			s.token = token
			s.events["fenced write"]++
		case strings.HasPrefix(key, prefix) || row.Value != nil || old == nil:
		case p.lease != 0:
			s.require(s.holders[p.lease].ended, "key %s was deleted, and its lease lives", key)
			deleted[p.lease]++
		default:
			s.require(p.until != 0, "the permanent key %s was deleted", key)
			s.require(s.now >= p.until, "key %s has expired early", key)
			s.events["expired key"]++
		}
	}
	for id, n := range deleted {
		for _, row := range s.present("user/") {
			if s.promises[string(row.Value)].lease == id {
				n--
			}
		}
		s.require(n == 0, "only some keys of lease %v were deleted", id)
	}
}

func (s *simulation) judgeLease(row Row) {
	var v leaseValue
	decode(row.Value, &v)
	h := s.holders[idIn(row.Key)]
	s.require(v.Ended || !h.ended, "an ended lease has come back")
	s.require(v.Ended || !h.oldBackup, "a restored lease was extended")
	if h.ended = v.Ended; h.ended && !h.revoking {
		s.require(s.now >= h.safe, "a lease has expired early")
		s.require(s.now >= h.graceful || h.oldBackup, "a lease has had no grace after an outage")
		s.events["expired lease"]++
	}
}

// hold makes a lease, uses it for some time, and then revokes or abandons it.
func (s *simulation) hold() {
	ctx, id := s.t.Context(), ID(len(s.holders)+1)
	h := &holder{ttl: MinTTL + time.Duration(s.rand.IntN(5))*time.Second}
	s.holders[id], h.safe = h, s.now+h.ttl
	if _, err := s.begin().Grant(ctx, id, h.ttl); err != nil {
		return
	}
	var token uint64
	for end := s.now + s.upTo(20*time.Second); s.now < min(end, s.clientsEnd); {
		switch s.rand.IntN(8) {
		case 0: // the process is paused, and continues near its deadline
			s.pass(h.ttl + s.upTo(600*time.Millisecond))
		case 1, 2:
			_ = s.putWith(s.begin, id, s.someKey())
		case 3, 4:
			token = s.lead(id, token)
		default:
			sent := s.now
			if err := s.renew(id); err == nil {
				h.safe, h.graceful, h.disturbed = sent+h.ttl, 0, 0
			} else if err == ErrRestored {
				s.events["restored lease"]++
			}
			s.pass(s.upTo(h.ttl / 3))
		}
	}
	if h.revoking = s.rand.IntN(3) == 0; h.revoking && s.begin().Revoke(ctx, id) == nil {
		_ = s.begin().Remove(ctx, id)
	}
}

// renew does what a gateway does: it tries a joined renewal, and then a single one.
func (s *simulation) renew(id ID) error {
	if renewed, _ := s.begin().RenewAll(s.t.Context(), []ID{id}); len(renewed) > 0 {
		return nil
	}
	_, err := s.begin().Renew(s.t.Context(), id)
	return err
}

func (s *simulation) putWith(begin func() *Txn, id ID, key []byte) error {
	ended := s.holders[id].ended
	err := s.put(begin(), Put{Key: key, Value: s.value(promise{lease: id}), Lease: id})
	s.require(err != nil || !ended, "a put with an ended lease has succeeded")
	return err
}

// lead takes the lock if it is free, or sends a write that is fenced by the holder's last token.
func (s *simulation) lead(id ID, token uint64) uint64 {
	const lock = "user/lock"
	ended, t := s.holders[id].ended, s.begin()
	switch row := s.at(lock, t.start); {
	case row.Value == nil && ended == s.holders[id].ended:
		if s.putWith(func() *Txn { return t }, id, row.Key) == nil {
			return s.ts
		}
	case row.Value != nil && row.Version == token:
		_ = s.fencedWrite(t, row, Row{Key: []byte("fenced"), Value: fmt.Append(nil, token)})
	}
	return token
}

// overwrite puts a key with a TTL, or as a client that knows no leases.
func (s *simulation) overwrite() {
	s.pass(s.upTo(2 * time.Second))
	key := s.someKey()
	if ttl := MinTTL * time.Duration(s.rand.IntN(3)); ttl > 0 {
		value := s.value(promise{until: s.now + ttl})
		_ = s.put(s.begin(), Put{Key: key, Value: value, TTL: ttl})
		return
	}
	value := s.at(string(key), s.ts).Value
	if value == nil || s.restores { // a restore cannot tell two writes of one value apart
		value = s.value(promise{})
	}
	if !s.mark.Restoring {
		s.promises[string(value)] = promise{}
		s.write(Row{Key: key, Value: value})
	}
}

// outage lets requests fail for longer than any TTL, or all requests for any time.
func (s *simulation) outage() {
	lasts := 10*time.Second + s.upTo(5*time.Second)
	switch s.rand.IntN(3) {
	case 0:
		s.fails, lasts = func(string, bool) bool { return true }, time.Second+s.upTo(lasts)
	case 1:
		s.fails = func(_ string, write bool) bool { return write }
	case 2:
		s.fails = func(key string, _ bool) bool { return Rows().Contains([]byte(key)) }
	}
	s.pass(lasts)
	s.fails = nothingFails
	for _, h := range s.holders {
		if h.disturbed++; h.disturbed == 1 && !s.lossy { // each lost answer counts as another outage
			h.graceful = s.now + h.ttl - 2*StepEvery
		}
	}
}

// failOver skips timestamps and starts new sweepers. The former ones may continue for a moment.
func (s *simulation) failOver() {
	former := s.sweepers
	s.ts = max(s.ts, timestamp.Compose(s.wall().Add(s.upTo(3*time.Second)).UnixMilli(), 0))
	s.sweepers = s.sweep()
	for _, h := range s.holders {
		h.disturbed++
	}
	s.pass(s.upTo(time.Second))
	s.kill(former...)
}

func (s *simulation) backUpAndRestore() {
	backup, moment := s.present(""), s.allocate()
	s.pass(s.upTo(3 * time.Second))
	s.fails = func(string, bool) bool { return true } // the disaster outlasts all commits that are under way
	s.mark.Restoring = true
	s.pass(6 * time.Second)
	s.fails = nothingFails
	for _, h := range s.holders {
		h.ended, h.oldBackup = true, true
	}
	for _, row := range backup {
		if v := new(leaseValue); Rows().Contains(row.Key) {
			decode(row.Value, v)
			s.holders[idIn(row.Key)].ended = v.Ended
		}
	}
	s.restore(backup, moment, []int{1, 5, 1000}[s.rand.IntN(3)])
	s.failOver()
}

func (s *simulation) run() {
	s.observe, s.lossy, s.sweepers = s.judge, s.rand.IntN(2) == 0, s.sweep()
	for _, act := range []func(){s.hold, s.hold, s.hold, s.hold, s.overwrite} {
		s.spawn(func() {
			for ; s.now < s.clientsEnd; s.pass(s.upTo(time.Second)) {
				act()
			}
		})
	}
	faults := []func(){s.outage, s.outage, s.failOver, s.failOver, func() {
		down := string(s.someKey())
		s.fails = func(key string, _ bool) bool { return key == down }
		s.pass(s.upTo(10 * time.Second))
		s.fails = nothingFails
	}}
	if s.restores {
		faults = append(faults, s.backUpAndRestore, s.backUpAndRestore)
	}
	for s.now < s.clientsEnd {
		s.pass(s.upTo(12 * time.Second))
		faults[s.rand.IntN(len(faults))]()
	}
	s.lossy = false
	s.pass(25 * time.Second)
	for _, row := range s.present("user/") {
		s.require(s.promises[string(row.Value)] == promise{}, "key %s never expires", row.Key)
	}
	for _, row := range s.present(prefix) {
		s.require(false, "row %q remains", row.Key)
	}
}

func simulate(t *testing.T, seed int, events map[string]int) *world {
	s := &simulation{
		world: newWorld(t, uint64(seed)), clientsEnd: time.Minute, holders: make(map[ID]*holder),
		promises: make(map[string]promise), events: events, restores: seed%2 == 0,
	}
	s.run()
	return s.world
}

func TestSimulatedLeases(t *testing.T) {
	events := make(map[string]int)
	for seed := 0; seed < size.Pick(100, 2000) && !t.Failed(); seed++ {
		t.Run(strconv.Itoa(seed), func(t *testing.T) { simulate(t, seed, events) })
	}
	t.Log(events)
	require.Len(t, events, 4, "the seeds reach each kind of event")
}

func TestASeedDeterminesTheSimulation(t *testing.T) {
	require.Equal(t, simulate(t, 1, map[string]int{}).versions, simulate(t, 1, map[string]int{}).versions)
}
