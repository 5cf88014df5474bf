package bench

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/cli/playground"
	"github.com/shoal-kv/shoal/rpc"
)

const (
	readyBy = time.Minute
	// backendQuota is the largest quota that etcd recommends, because etcd keeps every version of a key.
	backendQuota = 8 << 30
)

// etcdPeer is a store with etcd's API. command starts one member, and must accept the flags of memberFlags.
// If it is nil, this program runs the members (etcd.go).
func (o *Compare) etcdPeer(name string, command []string) *peer {
	return &peer{name, func(ctx context.Context, dir string) (peerCluster, error) {
		if command == nil {
			self, err := os.Executable()
			if err != nil {
				return nil, errors.Annotate(err, "cannot find this program's own file")
			}
			command = []string{self, "bench", etcdUse}
		}
		return startEtcd(ctx, dir, command)
	}}
}

// etcdCluster is three member processes, with clients that are connected to one member each.
type etcdCluster struct {
	at      *servers
	clients []*clientv3.Client
	next    atomic.Uint64
	kill    context.CancelFunc
	running sync.WaitGroup
	ended   chan error // has room for the end of each member
}

func startEtcd(ctx context.Context, dir string, command []string) (_ peerCluster, err error) {
	const members = 3
	at, err := rpc.FreeAddresses("127.0.0.1", 2*members)
	if err != nil {
		return nil, err
	}
	life, kill := context.WithCancel(context.WithoutCancel(ctx))
	c := &etcdCluster{at: &servers{stores: at[:members]}, kill: kill, ended: make(chan error, members)}
	defer func() {
		if err != nil {
			c.close()
		}
	}()
	for i := range members {
		if err = c.start(life, dir, command, i, at[members:]); err != nil {
			return nil, err
		}
		client, err := clientv3.New(clientv3.Config{Endpoints: at[i : i+1], Logger: zap.NewNop()})
		if err != nil {
			return nil, errors.WithStack(err)
		}
		c.clients = append(c.clients, client)
	}
	if err = c.awaitReady(ctx); err != nil {
		return nil, err
	}
	c.preferLeader(ctx)
	return c, nil
}

// preferLeader closes all connections except the one to the leader. This saves etcd a step for each request;
// Shoal's clients also send their requests to leaders. If no member reports to be the leader, requests go to
// all members.
func (c *etcdCluster) preferLeader(ctx context.Context) {
	for i, client := range c.clients {
		status, err := client.Status(ctx, client.Endpoints()[0])
		if err == nil && status.Leader != 0 && status.Leader == status.Header.MemberId {
			for _, other := range slices.Delete(slices.Clone(c.clients), i, i+1) {
				_ = other.Close() // it has no requests
			}
			c.clients = c.clients[i : i+1]
			return
		}
	}
}

// start starts member i. The member is killed when life ends, or when this process ends: the kernel ties it
// to the thread that starts it, and Go keeps this thread.
func (c *etcdCluster) start(life context.Context, dir string, command []string, i int, peers []string) error {
	name := memberName(i)
	log, err := os.Create(filepath.Join(dir, name+".log"))
	if err != nil {
		return errors.WithStack(err)
	}
	defer func() { _ = log.Close() }() // the member has its own copy
	args := append(slices.Clone(command[1:]), memberFlags(dir, i, c.at.stores[i], peers)...)
	cmd := exec.CommandContext(life, command[0], args...)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, playground.ProcessAttributes()
	if err := cmd.Start(); err != nil {
		return errors.Annotate(err, "cannot start a member")
	}
	c.running.Go(func() {
		err := cmd.Wait()
		c.ended <- errors.Errorf("%s ended: %v; the end of its output:\n%s", name, err,
			strings.Join(playground.LastLines(log.Name(), 10), "\n"))
	})
	return nil
}

func memberName(i int) string { return fmt.Sprintf("member-%d", i+1) }

// memberFlags are flags of etcd's own command.
func memberFlags(dir string, i int, addr string, peers []string) []string {
	var group []string
	for k, peer := range peers {
		group = append(group, memberName(k)+"=http://"+peer)
	}
	return []string{
		"--name=" + memberName(i), "--data-dir=" + filepath.Join(dir, memberName(i)),
		"--listen-client-urls=http://" + addr, "--advertise-client-urls=http://" + addr,
		"--listen-peer-urls=http://" + peers[i], "--initial-advertise-peer-urls=http://" + peers[i],
		"--initial-cluster=" + strings.Join(group, ","),
		"--quota-backend-bytes=" + strconv.Itoa(backendQuota),
		"--max-txn-ops=" + strconv.Itoa(batchItems), // for loading
	}
}

// awaitReady waits until every member answers.
func (c *etcdCluster) awaitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readyBy)
	defer cancel()
	for _, client := range c.clients {
		for {
			once, cancel := context.WithTimeout(ctx, time.Second)
			_, err := client.Get(once, "ready")
			cancel()
			if err == nil {
				break
			}
			select {
			case ended := <-c.ended:
				return ended
			case <-ctx.Done():
				return errors.Annotatef(err, "no answer from %s", client.Endpoints()[0])
			case <-time.After(10 * time.Millisecond):
			}
		}
	}
	return nil
}

// client returns the clients in turn.
func (c *etcdCluster) client() *clientv3.Client {
	return c.clients[c.next.Add(1)%uint64(len(c.clients))]
}

func (c *etcdCluster) write(ctx context.Context, keys, values [][]byte) error {
	if len(keys) == 1 && values[0] != nil {
		_, err := c.client().Put(ctx, string(keys[0]), string(values[0]))
		return err
	}
	puts := make([]clientv3.Op, len(keys))
	for i, key := range keys {
		puts[i] = clientv3.OpPut(string(key), string(values[i]))
		if values[i] == nil {
			puts[i] = clientv3.OpDelete(string(key))
		}
	}
	_, err := c.client().Txn(ctx).Then(puts...).Commit()
	return err
}

func (c *etcdCluster) read(ctx context.Context, key []byte) ([]byte, error) {
	r, err := c.client().Get(ctx, string(key))
	if err != nil || len(r.Kvs) == 0 {
		return nil, err
	}
	return r.Kvs[0].Value, nil
}

func (c *etcdCluster) scan(ctx context.Context, start, end []byte, limit int) (keys, values [][]byte, err error) {
	r, err := c.client().Get(ctx, string(start), clientv3.WithRange(string(end)), clientv3.WithLimit(int64(limit)))
	if err != nil {
		return nil, nil, err
	}
	for _, pair := range r.Kvs {
		keys, values = append(keys, pair.Key), append(values, pair.Value)
	}
	return keys, values, nil
}

func (c *etcdCluster) servers() *servers { return c.at }

func (c *etcdCluster) close() {
	for _, client := range c.clients {
		_ = client.Close() // all operations have ended
	}
	c.kill()
	c.running.Wait()
}
