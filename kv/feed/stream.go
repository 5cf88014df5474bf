package feed

import (
	"slices"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/proto/gap"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// stream is the queue of a client's stream.
type stream struct {
	id    uint64
	items []item
	// bytes is the size of the rows in the queue, and promised that of the pages that are being read for it.
	bytes, promised int
	// movedAt is when the client last received something, or the queue was last empty.
	movedAt time.Duration
	stalled bool
}

// item is an element of a queue: a row, gaps, a sign of life, the end of the existing rows, an error, or a
// resolved timestamp for several feeds.
type item struct {
	of          *registration
	row         *Row
	size        int
	gaps        gap.List
	alive       bool
	initialized bool
	err         error
	resolved    uint64
	feeds       []*registration
}

// Message is a message for a client: events, or a resolved timestamp.
type Message struct {
	Events []FeedEvent
	// Resolved is a timestamp for the feeds of RequestID in Regions.
	Resolved, RequestID uint64
	Regions             []uint64
}

// FeedEvent is an event of one feed. At most one of Rows, Gaps, Initialized and Err is set. Without any,
// it is a sign of life.
type FeedEvent struct {
	RegionID, RequestID uint64
	Rows                []*Row
	Gaps                gap.List
	// Old is true if the feed needs the rows' old values, and Encoded if their keys are in memcomparable form.
	Old, Encoded bool
	Initialized  bool
	// Err is the feed's last event.
	Err  error
	size int
}

// The limits of an event and of a message.
const (
	maxEvent         = 32 << 10
	maxMessage       = 6 << 20
	maxMessageEvents = 64
)

// maxAnnounced limits the resolved timestamps of one feed in the queue. Without it, idle feeds would fill the
// memory while their client receives nothing. A later timestamp includes those that were left out.
const maxAnnounced = 32

// ErrStalled ends a stream whose client receives nothing.
var ErrStalled = errors.New("the client has received nothing for too long")

// Pending reports whether Effects and Deliver must be called again.
func (m *Machine) Pending() bool {
	return len(m.effects.Observe) > 0 || len(m.touched) > 0 || len(m.waiting) > 0 && m.hasRoom()
}

// hasRoom reports whether a page can be read for one of the waiting feeds.
func (m *Machine) hasRoom() bool {
	return m.pages < m.limits.Pages && slices.ContainsFunc(m.waiting, func(r *registration) bool {
		return !r.ended && m.fitsPage(r.to)
	})
}

// fitsPage reports whether a page may be read for a stream. Pages fill only half of its queue. Otherwise a
// scan would leave no room for the next change from the log, which would end its feed.
func (m *Machine) fitsPage(s *stream) bool { return s.bytes+s.promised < m.limits.Stream/2 }

// Open adds the stream of a client.
func (m *Machine) Open(now time.Duration, id uint64) { m.streams[id] = &stream{id: id, movedAt: now} }

// Close ends a stream with all its feeds.
func (m *Machine) Close(now time.Duration, id uint64) {
	m.now = now
	s := m.streams[id]
	if s == nil {
		return
	}
	delete(m.streams, id)
	for _, in := range m.order {
		for _, r := range slices.Clone(in.feeds) {
			if r.to == s {
				m.drop(r)
			}
		}
	}
	m.later = slices.DeleteFunc(m.later, func(d delayed) bool { return d.r.to == s })
	m.stats.Bytes -= s.bytes
	s.items, s.bytes = nil, 0
}

// Deliver moves what the feeds send to the queues. The rows that the last Effects named must be complete.
// Resolved timestamps follow after the rows.
func (m *Machine) Deliver(now time.Duration) {
	m.now = now
	touched := m.touched
	m.touched = nil
	var resolved []*registration
	for _, r := range touched {
		r.touched = false
		if r.ended {
			continue
		}
		for _, e := range r.take() {
			switch {
			case r.ended:
			case e.Resolved > 0:
				if len(resolved) == 0 || resolved[len(resolved)-1] != r {
					resolved = append(resolved, r)
				}
			case e.Initialized:
				r.started = true
				m.starting--
				r.place.Leave()
				m.push(r, item{of: r, initialized: true})
			case e.Gaps != nil:
				m.push(r, item{of: r, gaps: e.Gaps})
			case e.Row.lacksValue():
				m.stats.Missing++
				if r.Gaps { // no resolved timestamp may pass the row before the report of the deletion arrives
					m.end(r, rangeDeleted(r))
				}
			default:
				m.pushRow(r, e.Row)
			}
		}
		m.stats.Late += r.late
		r.late = 0
	}
	m.pushResolved(resolved)
	m.limitMemory()
}

// pushRow queues a row. A page is only read if the stream has room, but a change from the log may come at any
// time.
func (m *Machine) pushRow(r *registration, row *Row) {
	size := row.size()
	if row.Index > 0 && r.to.bytes > 0 && r.to.bytes+size > m.limits.Stream {
		m.end(r, &CongestedError{RegionID: r.RegionID, Reason: "the client receives changes more slowly than they happen"})
		return
	}
	r.queued += size
	r.to.bytes += size
	m.stats.Bytes += size
	m.push(r, item{of: r, row: row, size: size})
}

func (m *Machine) push(r *registration, i item) {
	s := r.to
	if m.streams[s.id] != s {
		return
	}
	if len(s.items) == 0 {
		s.movedAt = m.now
	}
	s.items = append(s.items, i)
}

// pushResolved queues one message for all feeds of a request that have the same timestamp.
func (m *Machine) pushResolved(feeds []*registration) {
	type group struct {
		to          *stream
		request, ts uint64
	}
	at := make(map[group]int)
	var groups []item
	for _, r := range feeds {
		if r.ended || r.announced == maxAnnounced {
			continue
		}
		r.announced++
		g := group{r.to, r.RequestID, r.resolved}
		i, ok := at[g]
		if !ok {
			i = len(groups)
			at[g] = i
			groups = append(groups, item{of: r, resolved: r.resolved})
		}
		groups[i].feeds = append(groups[i].feeds, r)
	}
	for _, i := range groups {
		m.push(i.of, i)
	}
}

// remove removes the rows of a feed from the queue. Take skips everything else of an ended feed, so a
// resolved timestamp cannot cover rows that were removed.
func (m *Machine) remove(r *registration) {
	if r.queued == 0 {
		return
	}
	s := r.to
	s.items = slices.DeleteFunc(s.items, func(i item) bool { return i.of == r && i.row != nil })
	s.bytes -= r.queued
	m.stats.Bytes -= r.queued
	r.queued = 0
}

// limitMemory ends the feeds of the region with the most bytes while all queues together are too long.
func (m *Machine) limitMemory() {
	for m.stats.Bytes > m.limits.Memory {
		var most *observed
		bytes := 0
		for _, in := range m.order {
			sum := 0
			for _, r := range in.feeds {
				sum += r.queued
			}
			if sum > bytes {
				most, bytes = in, sum
			}
		}
		if most == nil {
			return
		}
		m.endRegion(most, &CongestedError{RegionID: most.id, Reason: "the feeds of this store have no memory left"})
	}
}

// checkStreams marks the streams whose clients receive nothing.
func (m *Machine) checkStreams() {
	for _, s := range m.streams { // order-free: each by itself
		s.stalled = s.stalled || len(s.items) > 0 && m.now-s.movedAt > m.limits.Stall
	}
}

// Stalled reports whether a stream must end with ErrStalled. Take returns this error too, but a sender that
// waits for its client does not call Take.
func (m *Machine) Stalled(id uint64) bool {
	s := m.streams[id]
	return s != nil && s.stalled
}

// Waits reports whether a stream has something to send.
func (m *Machine) Waits(id uint64) bool {
	s := m.streams[id]
	return s != nil && (s.stalled || len(s.items) > 0)
}

// Take returns the next message of a stream, or nil if there is none. The error ends the stream.
func (m *Machine) Take(id uint64) (*Message, error) {
	s := m.streams[id]
	if s == nil {
		return nil, nil
	}
	if s.stalled {
		return nil, ErrStalled
	}
	s.movedAt = m.now
	msg := new(Message)
	size, n := 0, 0
	for ; n < len(s.items) && size < maxMessage; n++ {
		i := &s.items[n]
		if i.resolved > 0 {
			if len(msg.Events) > 0 {
				break
			}
			if msg.resolve(i) {
				n++
				break
			}
			continue
		}
		if i.of.ended && i.err == nil {
			continue
		}
		if !msg.add(i) {
			break
		}
		size += i.size
		i.of.queued -= i.size
		i.of.aliveQueued = i.of.aliveQueued && !i.alive
	}
	clear(s.items[:n])
	if s.items = s.items[n:]; len(s.items) == 0 {
		s.items = nil
	}
	s.bytes -= size
	m.stats.Bytes -= size
	if len(msg.Events) == 0 && msg.Resolved == 0 {
		return nil, nil
	}
	return msg, nil
}

// resolve makes the message a resolved timestamp of the feeds that have not ended. It returns false if there
// are none.
func (msg *Message) resolve(i *item) bool {
	for _, r := range i.feeds {
		r.announced--
		if !r.ended {
			msg.Regions = append(msg.Regions, r.RegionID)
		}
	}
	if len(msg.Regions) == 0 {
		return false
	}
	msg.Resolved, msg.RequestID = i.resolved, i.of.RequestID
	return true
}

// add adds an item to the message's events. It returns false if the message is full.
func (msg *Message) add(i *item) bool {
	r := i.of
	if i.row != nil && len(msg.Events) > 0 {
		last := &msg.Events[len(msg.Events)-1]
		if last.RegionID == r.RegionID && last.RequestID == r.RequestID && last.size > 0 && last.size+i.size <= maxEvent {
			last.Rows = append(last.Rows, i.row)
			last.size += i.size
			return true
		}
	}
	if len(msg.Events) == maxMessageEvents {
		return false
	}
	e := FeedEvent{
		RegionID: r.RegionID, RequestID: r.RequestID, Old: r.Old, Encoded: !r.Raw || r.Layout == keyspace.V2,
		Gaps: i.gaps, Initialized: i.initialized, Err: i.err,
	}
	if i.row != nil {
		e.Rows, e.size = []*Row{i.row}, i.size
	}
	msg.Events = append(msg.Events, e)
	return true
}
