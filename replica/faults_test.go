package replica_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica"
)

// cuttable is a network whose hosts can be cut off.
type cuttable struct {
	replica.Network
	mu    sync.Mutex
	off   string // the address of the host that is cut off
	conns map[net.Conn][2]string
}

// from is the network as one host sees it.
type from struct {
	*cuttable
	addr string
}

func (f from) Dial(ctx context.Context, addr string) (net.Conn, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.off == addr || f.off == f.addr {
		return nil, errors.New("the host is cut off")
	}
	c, err := f.Network.Dial(ctx, addr)
	if err == nil {
		f.conns[c] = [2]string{f.addr, addr}
	}
	return c, err
}

// cut cuts off one host, and connects the former one again.
func (c *cuttable) cut(addr string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.off = addr
	for conn, ends := range c.conns {
		if ends[0] == addr || ends[1] == addr {
			_ = conn.Close()
			delete(c.conns, conn)
		}
	}
}

// crowd applies different words until stop is called. Half of the clients are registered, and send each word
// again until it is applied. The others send it once, and note its outcome.
type crowd struct {
	stop     context.CancelFunc
	clients  sync.WaitGroup
	mu       sync.Mutex
	outcomes map[replica.Outcome][]string
	list     []string // of the host that was checked last
}

func startCrowd(t *testing.T, ctx context.Context, groups func() []*replica.Group) *crowd {
	stopped, stop := context.WithCancel(ctx)
	c := &crowd{stop: stop, outcomes: make(map[replica.Outcome][]string)}
	apply := func(word string, try int, options ...replica.Option) error {
		time.Sleep(10 * time.Millisecond) // a client that never waited would stop the virtual time
		all := groups()
		short, end := context.WithTimeout(ctx, 500*time.Millisecond)
		defer end()
		_, err := all[try%len(all)].Apply(short, []byte(word), options...)
		return err
	}
	var registered sync.WaitGroup
	defer registered.Wait() // the caller may close the host at which the clients register
	for client := range 16 {
		registered.Add(1)
		c.clients.Go(func() {
			id, err := groups()[0].RegisterClient(ctx)
			registered.Done()
			assert.NoError(t, err)
			for seq := uint64(1); stopped.Err() == nil; seq++ {
				word, once := fmt.Sprint(client, ".", seq), replica.Once(id, seq)
				var err error
				if client%2 == 0 {
					err = apply(word, int(seq))
				} else {
					for try := client; ctx.Err() == nil; try++ {
						if err = apply(word, try, once); err == nil {
							break
						}
					}
				}
				c.mu.Lock()
				c.outcomes[replica.OutcomeOf(err)] = append(c.outcomes[replica.OutcomeOf(err)], word)
				c.mu.Unlock()
			}
		})
	}
	return c
}

// await waits until n more words are applied.
func (c *crowd) await(t *testing.T, ctx context.Context, n int) {
	count := func() int {
		c.mu.Lock()
		defer c.mu.Unlock()
		return len(c.outcomes[replica.Applied])
	}
	for end := count() + n; count() < end; time.Sleep(time.Millisecond) {
		require.NoError(t, ctx.Err())
	}
}

// check checks a host's list: it has each applied word once, no rejected one, and none twice. An undetermined
// word may come after the other hosts were checked.
func (c *crowd) check(t *testing.T, list []string) {
	same := min(len(c.list), len(list))
	require.True(t, slices.Equal(c.list[:same], list[:same]), "the hosts have different lists")
	c.list = list
	times := make(map[string]int)
	for _, w := range list {
		times[w]++
		require.Equal(t, 1, times[w], "%s was applied again", w)
	}
	for _, w := range c.outcomes[replica.Applied] {
		require.Equal(t, 1, times[w], "%s is lost", w)
	}
	for _, w := range c.outcomes[replica.Rejected] {
		require.Zero(t, times[w], "%s was rejected", w)
	}
}

// The leader is cut off again and again. Each command has the outcome that its client was told, and all hosts
// have the same list.
func TestCuts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var network *cuttable
		nodes := memoryHosts(t, ctx, 3, func(c *replica.Config) {
			if network == nil {
				network = &cuttable{Network: c.Network, conns: make(map[net.Conn][2]string)}
			}
			c.Network, c.ElectionTimeout = from{network, c.Addr}, 100*time.Millisecond
		})
		var groups []*replica.Group
		for _, n := range nodes {
			groups = append(groups, n.Group(1))
		}
		clients := startCrowd(t, ctx, func() []*replica.Group { return groups })
		for i := range 6 {
			clients.await(t, ctx, 50)
			network.cut(groups[i%3].Status().Leader.Addr)
		}
		clients.await(t, ctx, 50)
		network.cut("")
		clients.stop()
		clients.clients.Wait()
		for _, n := range nodes {
			clients.check(t, n.read(t, ctx, 1))
		}
		for _, n := range nodes {
			require.NoError(t, n.Close())
		}
	})
}

// Each host is replaced by a new one while clients apply commands.
func TestReplaceAllHosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var config replica.Config
		nodes := memoryHosts(t, ctx, 3, func(c *replica.Config) {
			c.ElectionTimeout = 100 * time.Millisecond
			config = *c
		})
		var mu sync.Mutex
		current := func() (all []*replica.Group) {
			mu.Lock()
			defer mu.Unlock()
			for _, n := range nodes {
				all = append(all, n.Group(1))
			}
			return all
		}
		clients := startCrowd(t, ctx, current)
		for i := range 3 {
			old, next := nodes[0], &node{lists: make(map[uint64]*list)}
			config.Addr, config.Listen, config.New = fmt.Sprint("new", i, ":1"), "", next.create
			var err error
			next.Host, err = replica.StartInBubble(config)
			require.NoError(t, err)
			_, err = nodes[1].Group(1).Change(ctx, 0, replica.Member{Addr: config.Addr},
				replica.Member{Addr: old.Group(1).Status().Self.Addr, Role: replica.Gone})
			require.NoError(t, err)
			mu.Lock()
			nodes = append(nodes[1:], next)
			mu.Unlock()
			require.NoError(t, old.Close())
			clients.await(t, ctx, 50)
		}
		clients.stop()
		clients.clients.Wait()
		for _, n := range nodes {
			clients.check(t, n.read(t, ctx, 1))
		}
		for _, n := range nodes {
			require.NoError(t, n.Close())
		}
	})
}
