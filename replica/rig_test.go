package replica_test

import (
	"context"
	"io"
	"log/slog" //nolint:depguard // the user's program passes its logger
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica"
)

// hooked is a list whose calls a test can disturb.
type hooked struct {
	replica.StateMachine
	list list
	mu   sync.Mutex
	hook func(call string) error
}

// on sets a function that runs before each call, with the command or the name of the method.
func (m *hooked) on(hook func(call string) error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.hook = hook
}

func (m *hooked) before(call string) error {
	m.mu.Lock()
	hook := m.hook
	m.mu.Unlock()
	if hook == nil {
		return nil
	}
	return hook(call)
}

// block makes a call wait. entered is closed when it does.
func (m *hooked) block(name string) (entered chan struct{}, release func()) {
	entered, released := make(chan struct{}), make(chan struct{})
	enter := sync.OnceFunc(func() { close(entered) })
	m.on(func(call string) error {
		if call == name {
			enter()
			<-released
		}
		return nil
	})
	return entered, sync.OnceFunc(func() { close(released) })
}

func (m *hooked) Apply(e replica.Entry) []byte {
	_ = m.before(string(e.Command))
	return m.StateMachine.Apply(e)
}

func (m *hooked) Snapshot() (func(io.Writer) error, error) {
	if err := m.before("Snapshot"); err != nil {
		return nil, err
	}
	write, err := m.StateMachine.Snapshot()
	return func(w io.Writer) error {
		for m.before("write") != nil { // spaces before the JSON, without end
			if _, err := w.Write([]byte(" ")); err != nil {
				return err
			}
		}
		return write(w)
	}, err
}

func (m *hooked) Restore(r io.Reader) error {
	if err := m.before("Restore"); err != nil {
		return err
	}
	return m.StateMachine.Restore(r)
}

// rig has hosts in a bubble of testing/synctest, and closes them at the end of the test.
type rig struct {
	t      *testing.T
	ctx    context.Context
	config replica.Config
	// network, if not nil, returns the network as one host sees it.
	network func(addr string) replica.Network
}

// member is a host with group 1.
type member struct {
	*replica.Group
	*hooked
	addr string
}

func newRig(t *testing.T) *rig {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return &rig{t: t, ctx: ctx, config: replica.Config{
		Dir: t.TempDir(), InMemory: true, Network: replica.MemoryNetwork(), Logger: slog.New(slog.DiscardHandler),
		Settings: replica.Settings{HangTimeout: time.Minute},
	}}
}

func (r *rig) start(addr string) member {
	m, c := new(hooked), r.config
	m.StateMachine = replica.JSON(&m.list)
	c.Addr, c.Dir, c.New = addr, filepath.Join(c.Dir, addr[:1]), func(uint64) replica.StateMachine { return m }
	if r.network != nil {
		c.Network = r.network(addr)
	}
	h, err := replica.StartInBubble(c)
	require.NoError(r.t, err)
	r.t.Cleanup(func() { _ = h.Close() })
	return member{h.Group(1), m, addr}
}

// found starts hosts and creates their group.
func (r *rig) found(addrs ...string) (all []member) {
	for _, addr := range addrs {
		all = append(all, r.start(addr))
	}
	for _, m := range all {
		_, err := m.Host().CreateOrFound(r.ctx, 1, addrs)
		require.NoError(r.t, err)
	}
	return all
}

func (r *rig) lead(m member) { require.NoError(r.t, m.Transfer(r.ctx, m.addr)) }

func (r *rig) apply(m member, command string) {
	_, err := m.Group.Apply(r.ctx, []byte(command))
	require.NoError(r.t, err)
}

func (r *rig) change(m member, members ...replica.Member) {
	_, err := m.Change(r.ctx, 0, members...)
	require.NoError(r.t, err)
}

func (r *rig) expect(m member, want ...string) {
	var have []string
	_, err := m.Read(r.ctx, replica.Linearizable, func() { have = slices.Clone(m.list.All) })
	require.NoError(r.t, err)
	require.Equal(r.t, want, have, m.addr)
}

func (r *rig) until(what string, condition func() bool) { until(r.t, r.ctx, what, condition) }

// soon returns a context for a call that cannot succeed.
func (r *rig) soon() context.Context {
	ctx, cancel := context.WithTimeout(r.ctx, 50*time.Millisecond)
	r.t.Cleanup(cancel)
	return ctx
}
