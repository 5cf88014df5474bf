package storetest

import (
	"context"
	"hash/crc32"
	"log/slog" //nolint:depguard // replica.Config takes such a logger
	"path/filepath"
	"time"

	"github.com/shoal-kv/shoal/replica"
)

const hostsText = "three hosts on such stores keep their commands through restarts, and a new member catches up"

// tally is a state machine whose state depends on all commands and their order.
type tally struct{ Commands, Sum uint32 }

func (t *tally) Apply(e replica.Entry) []byte {
	t.Commands, t.Sum = t.Commands+1, crc32.Update(t.Sum, crc32.IEEETable, e.Command)
	return nil
}

// host is a member with a store under test.
type host[S any] struct {
	fixture[S]
	config replica.Config
	use    func(*replica.Config, S)
	group  *replica.Group
	state  *tally
}

func (h *host[S]) start() {
	h.open()
	c, state := h.config, new(tally)
	c.New = func(uint64) replica.StateMachine { return replica.JSON(state) }
	h.use(&c, h.store)
	started, err := replica.Start(c)
	must("replica.Start", err)
	h.group, h.state = started.Group(1), state
}

func (h *host[S]) stop() {
	if g := h.group; g != nil {
		h.group = nil
		must("Host.Close", g.Close())
	}
	h.close()
}

func (h *host[S]) expect(ctx context.Context, want tally) {
	var have tally
	_, err := h.group.Read(ctx, replica.Linearizable, func() { have = *h.state })
	must("Group.Read", err)
	if have != want {
		failf("the host %s has the state %+v instead of %+v", h.config.Addr, have, want)
	}
}

// writer applies each of its commands exactly once, also if the leader changes.
type writer struct {
	client uint64
	want   tally
}

func (w *writer) apply(ctx context.Context, g *replica.Group, count, size int) {
	for range count {
		seq := uint64(w.want.Commands) + 1
		command := pattern(seq, size)
		for {
			_, err := g.Apply(ctx, command, replica.Once(w.client, seq))
			if err == nil || ctx.Err() != nil || g.Err() != nil {
				must("Group.Apply", err)
				break
			}
		}
		w.want.Apply(replica.Entry{Command: command})
	}
}

// runHosts runs a group. use puts a store into a host's Config.
func runHosts[S any](f *fixture[S], use func(*replica.Config, S)) {
	ctx, cancel := context.WithTimeout(context.Background(), ruleTimeout*2/3)
	defer cancel()
	network := replica.MemoryNetwork()
	var hosts []*host[S]
	defer func() {
		for _, h := range hosts {
			_ = catch(h.stop) // all have stopped, unless the test has failed
		}
	}()
	for _, name := range []string{"a", "b", "c"} {
		root := filepath.Join(f.root, name)
		h := &host[S]{fixture: fixture[S]{Harness: f.Harness, root: root}, use: use, config: replica.Config{
			Dir: filepath.Join(root, "host"), Addr: name + ":1", Network: network, Logger: slog.New(slog.DiscardHandler),
			Settings: replica.Settings{SnapshotBytes: 2000, HangTimeout: time.Minute},
		}}
		hosts = append(hosts, h)
		h.start()
	}
	a, b, c := hosts[0], hosts[1], hosts[2]
	_, err := a.group.Host().Create(ctx, 1, []string{"a:1", "b:1"})
	must("Host.Create", err)
	var w writer
	w.client, err = a.group.RegisterClient(ctx)
	must("Group.RegisterClient", err)
	w.apply(ctx, a.group, 30, 100)
	must("Group.Join", c.group.Join(ctx, "a:1")) // a new member begins with a snapshot
	c.expect(ctx, w.want)
	b.stop()
	w.apply(ctx, c.group, 1, replica.MaxCommand)
	w.apply(ctx, c.group, 10, 100)
	a.stop()
	c.stop()
	for _, h := range hosts {
		h.start()
	}
	w.apply(ctx, b.group, 10, 100)
	for _, h := range hosts {
		h.expect(ctx, w.want)
	}
	for _, h := range hosts {
		h.stop()
	}
}
