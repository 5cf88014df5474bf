package replica_test

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"log/slog" //nolint:depguard // the user's program passes its logger
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica"
	"github.com/shoal-kv/shoal/rpc/authority"
	"github.com/shoal-kv/shoal/test/testkit/capture"
)

// memoryHosts starts hosts in a bubble, without files and sockets, and creates group 1 on them.
func memoryHosts(t *testing.T, ctx context.Context, n int, change func(*replica.Config)) (all []*node) {
	network, addrs := replica.MemoryNetwork(), []string(nil)
	for i := range n {
		one := &node{lists: make(map[uint64]*list)}
		c := replica.Config{Addr: string(rune('a'+i)) + ":1", New: one.create, Network: network, InMemory: true}
		change(&c)
		var err error
		one.Host, err = replica.StartInBubble(c)
		require.NoError(t, err)
		all, addrs = append(all, one), append(addrs, c.Addr)
	}
	_, err := all[0].Create(ctx, 1, addrs)
	require.NoError(t, err)
	return all
}

// A group works without files and sockets. Its logs, metrics and trace go where the caller wants.
func TestInMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var logs, trace capture.Buffer
		metrics := prometheus.NewRegistry()
		nodes := memoryHosts(t, ctx, 3, func(c *replica.Config) {
			c.ElectionTimeout = 200 * time.Millisecond
			if c.Addr == "a:1" {
				c.Logger, c.Metrics, c.Trace = slog.New(slog.NewTextHandler(&logs, nil)), metrics, &trace
			}
		})
		for _, n := range nodes {
			_, err := n.Group(1).Apply(ctx, []byte("x"))
			require.NoError(t, err)
		}
		require.Len(t, nodes[2].read(t, ctx, 1), 3)
		nodes[0].Configure(replica.Settings{MaxWaitingBytes: 10})
		require.NoError(t, nodes[2].Group(1).Transfer(ctx, "a:1"))
		_, err := nodes[0].Group(1).Apply(ctx, []byte("more than 10 bytes"))
		require.ErrorIs(t, err, replica.ErrBusy)
		require.Equal(t, replica.Rejected, replica.OutcomeOf(err))
		families, err := metrics.Gather()
		require.NoError(t, err)
		require.NotEmpty(t, families)
		events := make(map[string]int)
		for line := range strings.Lines(trace.String()) {
			var one struct {
				Event string
				Group uint64
			}
			require.NoError(t, json.Unmarshal([]byte(line), &one), "%s", line)
			events[one.Event]++
		}
		for _, event := range []string{"state", "send", "write", "apply"} {
			require.NotZero(t, events[event], "%v", events)
		}
		require.NoError(t, nodes[1].Close())
		require.NoError(t, nodes[2].Close())
		for !strings.Contains(logs.String(), "level=WARN") { // it has lost the others
			time.Sleep(time.Millisecond)
		}
		require.NoError(t, nodes[0].Close())
	})
}

func TestConfigIsChecked(t *testing.T) {
	create := func(uint64) replica.StateMachine { return replica.JSON(new(list)) }
	for fault, c := range map[string]replica.Config{
		"Addr":     {Dir: "x", New: create},
		"New":      {Dir: "x", Addr: "x:1"},
		"Dir":      {Addr: "x:1", New: create},
		"Election": {InMemory: true, Addr: "x:1", New: create, ElectionTimeout: 1},
		"is a URL": {Dir: "s3://bucket/x", Addr: "x:1", New: create},
		"TLS":      {InMemory: true, Addr: "x:1", New: create, TLS: replica.TLS{CA: "ca.pem"}},
	} {
		_, err := replica.Start(c)
		require.ErrorContains(t, err, fault)
	}
}

// certificates returns files of a new authority.
func certificates(t *testing.T) replica.TLS {
	ca, err := authority.Open(t.TempDir())
	require.NoError(t, err)
	files, err := ca.Issue("host", "127.0.0.1")
	require.NoError(t, err)
	return replica.TLS{CA: files.CA, Cert: files.Cert, Key: files.Key}
}

func TestAHostAnnouncesTheEndOfItsCertificate(t *testing.T) {
	ca, err := authority.Open(t.TempDir())
	require.NoError(t, err)
	files, err := ca.IssueUntil(time.Now().Add(30*time.Minute), "host")
	require.NoError(t, err)
	var logs capture.Buffer
	metrics := prometheus.NewRegistry()
	h, err := replica.Start(replica.Config{
		Addr: "a:1", New: new(node).create, Network: replica.MemoryNetwork(), InMemory: true, Metrics: metrics,
		TLS: replica.TLS{CA: files.CA, Cert: files.Cert, Key: files.Key}, Logger: slog.New(slog.NewTextHandler(&logs, nil)),
	})
	require.NoError(t, err)
	require.NoError(t, h.Close())
	require.Contains(t, logs.String(), "a certificate of this process expires", "also without a scrape of the metrics")
	n, err := testutil.GatherAndCount(metrics, "shoal_certificate_expiring")
	require.NoError(t, err)
	require.Equal(t, 1, n)
}

// Groups behave the same over TCP, over TLS and in memory.
func TestNetworks(t *testing.T) {
	t.Parallel()
	tcp, files := addresses(t, 6), certificates(t)
	for name, c := range map[string]struct {
		addrs  []string
		config replica.Config
	}{
		"TCP":    {tcp[:3], replica.Config{Dir: t.TempDir()}},
		"TLS":    {tcp[3:], replica.Config{InMemory: true, TLS: files}},
		"memory": {[]string{"a:1", "b:1", "c:1"}, replica.Config{InMemory: true, Network: replica.MemoryNetwork()}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			var nodes []*node
			for _, addr := range c.addrs {
				n, own := &node{lists: make(map[uint64]*list)}, c.config
				own.Addr, own.New, own.Dir = addr, n.create, filepath.Join(own.Dir, addr)
				var err error
				n.Host, err = replica.Start(own)
				require.NoError(t, err)
				nodes = append(nodes, n)
			}
			_, err := nodes[0].Create(ctx, 7, c.addrs[:2])
			require.NoError(t, err)
			require.NoError(t, nodes[2].Group(7).Join(ctx, c.addrs[0]))
			var want []string
			for i, n := range nodes {
				require.NoError(t, n.Group(7).Transfer(ctx, c.addrs[(i+1)%3]))
				want = append(want, c.addrs[i])
				_, err := n.Group(7).Apply(ctx, []byte(c.addrs[i]))
				require.NoError(t, err)
				for _, reader := range nodes {
					require.Equal(t, want, reader.read(t, ctx, 7))
				}
			}
			for _, n := range nodes {
				require.NoError(t, n.Close())
			}
		})
	}
}

// Hosts without a certificate of the same authority cannot join.
func TestStrangers(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	addrs := addresses(t, 3)
	var nodes []*node
	for i, files := range []replica.TLS{certificates(t), certificates(t), {}} {
		n := &node{lists: make(map[uint64]*list)}
		var err error
		n.Host, err = replica.Start(replica.Config{Addr: addrs[i], New: n.create, InMemory: true, TLS: files})
		require.NoError(t, err)
		nodes = append(nodes, n)
	}
	_, err := nodes[0].Create(ctx, 1, addrs[:1])
	require.NoError(t, err)
	for _, stranger := range nodes[1:] {
		short, end := context.WithTimeout(ctx, 300*time.Millisecond)
		require.Error(t, stranger.Group(1).Join(short, addrs[0]))
		end()
	}
	require.Len(t, nodes[0].Group(1).Status().Members, 1)
	for _, n := range nodes {
		require.NoError(t, n.Close())
	}
}

// file is a list that stores itself in a file, and counts what it is given.
type file struct {
	list
	Index             uint64
	path              string
	applied, restored *int
}

func (f *file) Apply(e replica.Entry) []byte {
	*f.applied++
	result := f.list.Apply(e)
	f.Index = e.Index
	f.save()
	return result
}

func (f *file) save() {
	text, err := json.Marshal(f)
	if err == nil {
		err = os.WriteFile(f.path, text, 0o600)
	}
	if err != nil {
		panic(err)
	}
}

func (f *file) Snapshot() (func(io.Writer) error, error) {
	text, err := json.Marshal(f)
	return func(w io.Writer) error { _, err := w.Write(text); return err }, err
}

func (f *file) Restore(io.Reader) error { panic("RestoreAt is called instead") }

func (f *file) RestoreAt(r io.Reader, index uint64) error {
	*f.restored++
	f.All = nil
	err := json.NewDecoder(r).Decode(f)
	f.Index = index
	f.save()
	return err
}

func (f *file) Applied() (uint64, error) {
	text, err := os.ReadFile(f.path)
	if os.IsNotExist(err) {
		return 0, nil
	}
	if err == nil {
		err = json.Unmarshal(text, f)
	}
	return f.Index, err
}

// A DurableMachine continues with the state that it has stored, and receives a snapshot if it has lost it.
func TestDurableMachine(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	dir, addr, applied, restored := t.TempDir(), addresses(t, 1), 0, 0
	path := filepath.Join(dir, "state")
	var f *file
	open := func() *replica.Group {
		f = &file{path: path, applied: &applied, restored: &restored}
		h, err := replica.Start(replica.Config{
			Dir: dir, Addr: addr[0], New: func(uint64) replica.StateMachine { return f },
			Settings: replica.Settings{SnapshotBytes: 100},
		})
		require.NoError(t, err)
		g, err := h.CreateOrFound(ctx, 1, addr)
		require.NoError(t, err)
		return g
	}
	const n = 30
	g := open()
	var backup bytes.Buffer
	for i := range n {
		_, err := g.Apply(ctx, []byte("12345678"))
		require.NoError(t, err)
		if i == n/2 {
			_, err := g.Snapshot(ctx, replica.Stale, &backup)
			require.NoError(t, err)
		}
	}
	until(t, ctx, "the group has a snapshot", func() bool { return g.Status().Snapshot > 0 }) // Close ends its writer
	check := func(g *replica.Group, want int) {
		_, err := g.Read(ctx, replica.Linearizable, func() { require.Len(t, f.All, want) })
		require.NoError(t, err)
	}
	require.NoError(t, g.Close())
	g = open()
	check(g, n)
	require.Equal(t, n, applied)
	require.Zero(t, restored)
	require.NoError(t, g.Close())

	require.NoError(t, os.Remove(path))
	g = open()
	check(g, n)
	require.Equal(t, 1, restored)
	require.NoError(t, g.Restore(ctx, &backup))
	check(g, n/2+1)
	require.NoError(t, g.Close())
	g = open()
	check(g, n/2+1)
	_, err := g.Apply(ctx, []byte("next"))
	require.NoError(t, err)
	require.NoError(t, g.Close())
	g = open()
	check(g, n/2+2)
	require.NoError(t, g.Close())
}
