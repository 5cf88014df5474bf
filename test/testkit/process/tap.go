package process

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Tap is a group of TCP proxies between the members of a cluster, and between them and their clients. It
// detects whether a certain text passes one of them unencrypted.
type Tap struct {
	t    testing.TB
	text []byte

	mu     sync.Mutex
	passed map[string]Traffic
	// open has the member's address of each connection.
	open    map[net.Conn]string
	blocked string
	// losses counts the calls of LoseAnswers by kind of ports.
	losses map[string]int
	// doomed counts down the requests to stores that have the text. The one that reaches 0 loses its answer.
	doomed atomic.Int64
	// late has the longest delay of answers by kind of ports.
	late map[string]time.Duration
	// delay is the pause before each write.
	delay atomic.Int64
}

// These are the kinds of ports that a cluster has behind a tap.
const (
	StorePorts     = "stores" // for clients and other stores
	SchedulerPorts = "schedulers"
	PeerPorts      = "schedulers' peers"
)

// Traffic describes the data to and from ports of one kind.
type Traffic struct {
	Bytes int
	// Plain is set if the data contained the text.
	Plain bool
}

// NewTap returns a tap without proxies.
func NewTap(t testing.TB, text string) *Tap {
	return &Tap{
		t: t, text: []byte(text), passed: make(map[string]Traffic), open: make(map[net.Conn]string),
		losses: make(map[string]int), late: make(map[string]time.Duration),
	}
}

// Before returns the address of a new proxy before a member's address. ports is its kind.
func (w *Tap) Before(ports, address string) string {
	w.t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(w.t, err)
	var passing sync.WaitGroup
	passing.Go(func() {
		for {
			from, err := l.Accept()
			if err != nil {
				return
			}
			passing.Go(func() { w.pass(from, ports, address) })
		}
	})
	w.t.Cleanup(func() {
		require.NoError(w.t, l.Close())
		w.Cut()
		passing.Wait()
	})
	return l.Addr().String()
}

// Cut ends all connections.
func (w *Tap) Cut() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for conn := range w.open {
		_ = conn.Close()
	}
}

// Block ends the connections to the member with an address, and refuses new ones until Unblock. The member
// then hears no other member. A test can still reach it at the address itself.
func (w *Tap) Block(address string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.blocked = address
	for conn, to := range w.open {
		if to == address {
			_ = conn.Close()
		}
	}
}

// Unblock ends Block.
func (w *Tap) Unblock() { w.Block("") }

// LoseAnswers ends each open connection to a kind of ports when the member next sends data, and discards that
// data. The member has then received a request whose client gets no answer.
func (w *Tap) LoseAnswers(ports string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.losses[ports]++
}

// LoseAnswerToText is LoseAnswers for the connection that next carries the tap's text to a store. That
// connection need not be open yet.
func (w *Tap) LoseAnswerToText() { w.LoseAnswerToTextAfter(0) }

// LoseAnswerToTextAfter is LoseAnswerToText after n requests with the text have passed.
func (w *Tap) LoseAnswerToTextAfter(n int64) { w.doomed.Store(n + 1) }

// Delay makes each link slow: a proxy pauses before it passes on what it has read, which is at most 32 KiB.
func (w *Tap) Delay(d time.Duration) { w.delay.Store(int64(d)) }

// DelayAnswers makes the answers from a kind of ports late, by up to a duration. At any time that concerns
// about half of the connections. So other clients overtake an answer, which Delay does not achieve.
func (w *Tap) DelayAnswers(ports string, longest time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.late[ports] = longest
}

// lateness is the state of one connection for DelayAnswers.
type lateness struct {
	isLate bool
	until  time.Time
}

// pause waits before the next part of the connection's answers.
func (l *lateness) pause(longest time.Duration) {
	const period = 300 * time.Millisecond
	if now := time.Now(); now.After(l.until) {
		l.isLate, l.until = rand.IntN(2) == 0, now.Add(period)
	}
	if l.isLate && longest > 0 {
		time.Sleep(rand.N(longest))
	}
}

func (w *Tap) lateAt(ports string) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.late[ports]
}

func (w *Tap) lossesAt(ports string) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.losses[ports]
}

func (w *Tap) pass(from net.Conn, ports, address string) {
	defer from.Close()
	to, err := net.Dial("tcp", address)
	if err != nil {
		return // the member is down
	}
	defer to.Close()
	w.mu.Lock()
	if w.open[from] = address; address == w.blocked {
		_ = from.Close()
	}
	w.mu.Unlock()
	defer func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.open, from)
	}()
	var back sync.WaitGroup
	var doomed atomic.Bool
	losses := w.lossesAt(ports)
	back.Go(func() {
		var late lateness
		w.copy(from, to, ports, func(bool) bool {
			late.pause(w.lateAt(ports))
			return w.lossesAt(ports) > losses || doomed.Load()
		})
	})
	w.copy(to, from, ports, func(hasText bool) bool {
		if hasText && ports == StorePorts && w.doomed.Add(-1) == 0 {
			doomed.Store(true)
		}
		return false
	})
	back.Wait()
}

// copy copies data in one direction, until some data is lost. When it ends, so does the other direction. It
// calls lost before each write.
func (w *Tap) copy(to, from net.Conn, ports string, lost func(hasText bool) bool) {
	defer to.Close()
	defer from.Close()
	buffer, kept := make([]byte, 32<<10+len(w.text)), 0 // the buffer keeps a possible beginning of the text
	for {
		n, err := from.Read(buffer[kept:])
		time.Sleep(time.Duration(w.delay.Load()))
		came := buffer[:kept+n]
		hasText := bytes.Contains(came, w.text)
		if lost(hasText) {
			return
		}
		w.note(ports, n, hasText)
		if _, failed := to.Write(came[kept:]); failed != nil || err != nil {
			return
		}
		kept = copy(buffer, came[max(0, len(came)-len(w.text)+1):])
	}
}

func (w *Tap) note(ports string, n int, plain bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	before := w.passed[ports]
	w.passed[ports] = Traffic{Bytes: before.Bytes + n, Plain: before.Plain || plain}
}

// Passed returns the traffic by kind of port.
func (w *Tap) Passed() map[string]Traffic {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.passed)
}

// RequireHidden checks that all kinds of ports have had traffic, and that it did not contain the text.
func (w *Tap) RequireHidden() {
	w.t.Helper()
	passed := w.Passed()
	for _, ports := range []string{StorePorts, SchedulerPorts, PeerPorts} {
		require.Greater(w.t, passed[ports].Bytes, 30_000, ports)
		require.False(w.t, passed[ports].Plain, "%s: %q passes as it is", ports, w.text)
	}
}
