//go:build e2e

// Package limits exceeds each limit of the ports of real processes that have little memory: twice, and ten
// times at full size. docs/operate/limits.md lists the limits.
package limits

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shoal-kv/shoal/internal/rawclient"
	"github.com/shoal-kv/shoal/internal/testkit/process"
	"github.com/shoal-kv/shoal/internal/testkit/size"
	"github.com/shoal-kv/shoal/rpc"
)

const (
	mib = 1 << 20
	// memory is the memory-usage-limit of the processes, in MiB. The program itself and garbage come on top.
	memory, beyond = 512, 200
	connections    = 64
)

func times() int { return size.Pick(2, 10) }

func start(t *testing.T) *process.Cluster {
	t.Helper()
	write := func(text string) string {
		name := filepath.Join(t.TempDir(), "config.toml")
		text = fmt.Sprintf("memory-usage-limit = \"%dMiB\"\n%smax-connections = %d\n", memory, text, connections)
		require.NoError(t, os.WriteFile(name, []byte(text), 0o600))
		return name
	}
	return process.Setup{
		Schedulers: 1, Stores: 1,
		SchedulerFlags: []string{"--config", write("")}, StoreFlags: []string{"--config", write("[server]\n")},
	}.Start(t, process.Binary(t))
}

func staysSmall(t *testing.T, p *process.Process) {
	t.Helper()
	peak := p.PeakMemory() / mib
	t.Logf("peak memory of %s: %d MiB", p.Args[0], peak)
	require.Less(t, peak, memory+beyond)
}

// port is a gRPC port, with one method for each kind of load.
type port struct {
	addr string
	// call is a unary method whose request has repeated bytes in field 2, and answer is its response.
	call   string
	answer func() any
	// message and incomplete are its limits, in MiB.
	message, incomplete int
}

func dial(t *testing.T, addr string) *grpc.ClientConn {
	t.Helper()
	conn, err := rpc.Dial(addr, rpc.Security{}, grpc.WithDefaultCallOptions(grpc.MaxCallSendMsgSize(math.MaxInt32)))
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// encoded is a request whose parts may share their memory.
type encoded [][]byte

func (e encoded) Encode() (all mem.BufferSlice, _ error) {
	for _, part := range e {
		all = append(all, mem.SliceBuffer(part))
	}
	return all, nil
}

// large returns a request with one key of n MiB.
func large(n int) encoded {
	head := protowire.AppendVarint(protowire.AppendTag(nil, 2, protowire.BytesType), uint64(n*mib))
	return append(encoded{head}, slices.Repeat(encoded{make([]byte, mib)}, n)...)
}

// servesAnother checks that a new client gets an answer.
func (p port) servesAnother(t *testing.T) {
	t.Helper()
	conn := dial(t, p.addr)
	_, err := grpc_health_v1.NewHealthClient(conn).Check(t.Context(), &grpc_health_v1.HealthCheckRequest{},
		grpc.WaitForReady(true))
	require.NoError(t, err)
	require.NoError(t, conn.Close())
}

// watch opens a stream that stays open, and returns the port's first answer.
func watch(ctx context.Context, conn *grpc.ClientConn) error {
	stream, err := grpc_health_v1.NewHealthClient(conn).Watch(ctx, &grpc_health_v1.HealthCheckRequest{})
	if err == nil {
		_, err = stream.Recv()
	}
	return err
}

// each runs n attempts at the same time, and returns all their errors as one text.
func each(n int, attempt func() error) string {
	var mu sync.Mutex
	var all sync.WaitGroup
	texts := make(map[string]int)
	for range n {
		all.Go(func() {
			err := attempt()
			mu.Lock()
			defer mu.Unlock()
			texts[fmt.Sprint(err)]++
		})
	}
	all.Wait()
	return fmt.Sprint(texts)
}

func (p port) exceed(t *testing.T) {
	send := func(t *testing.T, req encoded) error {
		conn := dial(t, p.addr)
		defer conn.Close()
		return conn.Invoke(t.Context(), p.call, req, p.answer())
	}
	t.Run("message", func(t *testing.T) {
		require.ErrorContains(t, send(t, large(times()*p.message)), fmt.Sprintf("vs. %d)", p.message*mib))
	})
	t.Run("keys", func(t *testing.T) {
		keys := bytes.Repeat([]byte{2<<3 | 2, 0}, times()*rpc.MaxFields)
		require.ErrorContains(t, send(t, encoded{keys}), "the limit is 500000")
	})
	t.Run("incomplete messages", func(t *testing.T) {
		req := large(p.message - 1)
		errors := each(times()*p.incomplete/p.message, func() error { return send(t, req) })
		if size.Full() { // fewer messages may happen to arrive one after the other
			require.Contains(t, errors, fmt.Sprintf("limit of %d bytes of incomplete messages", p.incomplete*mib))
		}
		p.servesAnother(t)
	})
	t.Run("streams", func(t *testing.T) {
		const perConnection = 1000 // HTTP/2 makes a client of a store wait beyond 1024
		var errors string
		for range times()*rpc.MaxStreams/perConnection + 1 {
			conn := dial(t, p.addr)
			errors = each(perConnection, func() error { return watch(t.Context(), conn) })
		}
		require.Contains(t, errors, "limit of 4096 calls and streams")
		p.servesAnother(t)
	})
	t.Run("idle connections", func(t *testing.T) {
		openIdle(t, p.addr, times()*connections, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00")
		p.servesAnother(t)
	})
	t.Run("busy connections", func(t *testing.T) {
		var errors string
		for range times() * connections {
			conn := dial(t, p.addr)
			if err := watch(t.Context(), conn); err != nil {
				errors += err.Error()
				require.NoError(t, conn.Close())
			}
		}
		require.Contains(t, errors, "limit of 64 connections")
	})
}

func openIdle(t *testing.T, addr string, n int, greeting string) {
	t.Helper()
	for range n {
		conn, err := net.Dial("tcp", addr)
		require.NoError(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		_, _ = io.WriteString(conn, greeting) // the port may have closed it
	}
}

// ask returns the status and the text of an answer, or the error.
func ask(method, url string, body io.Reader, header ...string) string {
	req, err := http.NewRequest(method, url, body)
	if err != nil {
		return err.Error()
	}
	req.Close = true
	for pair := range slices.Chunk(header, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(res.Body, 300))
	return fmt.Sprintf("%d %s", res.StatusCode, text)
}

func exceedHTTP(t *testing.T, addr, path string, limit int) {
	url := "http://" + addr + path
	require.Regexp(t, "^403 .*other sites", ask("GET", url, nil, "Origin", "http://foreign.example"))
	require.Regexp(t, "^431 ", ask("GET", url, nil, "Long", strings.Repeat("x", times()*64<<10)))
	openIdle(t, addr, times()*limit, "GET /")
	require.Eventually(t, func() bool { return strings.HasPrefix(ask("GET", url, nil), "200 ") }, time.Minute,
		10*time.Millisecond)
}

func TestPortsOfStoreAndScheduler(t *testing.T) {
	c := start(t)
	store := port{c.Addrs[0], "/tikvpb.Tikv/RawBatchGet", func() any { return new(kvrpcpb.RawBatchGetResponse) }, 64, 128}
	scheduler := port{c.PD(), "/pdpb.PD/SplitRegions", func() any { return new(pdpb.SplitRegionsResponse) }, 16, 64}
	t.Run("store", store.exceed)
	t.Run("scheduler", scheduler.exceed)
	t.Run("status server", func(t *testing.T) { exceedHTTP(t, c.Status[0], "/status", 256) })
	t.Run("scheduler's pages", func(t *testing.T) { exceedHTTP(t, c.PD(), "/version", connections) })
	t.Run("commands", func(t *testing.T) {
		delayed := &tikvpb.BatchCommandsRequest_Request{
			Cmd: &tikvpb.BatchCommandsRequest_Request_Empty{Empty: &tikvpb.BatchCommandsEmptyRequest{DelayTime: 600_000}},
		}
		for want, n := range map[string]int{"more than 16384 commands": times() * 16384, "1024 delayed": times() * 1024} {
			stream, err := tikvpb.NewTikvClient(dial(t, c.Addrs[0])).BatchCommands(t.Context())
			require.NoError(t, err)
			require.NoError(t, stream.Send(&tikvpb.BatchCommandsRequest{
				Requests: slices.Repeat([]*tikvpb.BatchCommandsRequest_Request{delayed}, n), RequestIds: make([]uint64, n),
			}))
			_, err = stream.Recv()
			require.ErrorContains(t, err, want)
		}
	})
	staysSmall(t, c.Stores[0])
	staysSmall(t, c.Scheduler)
}

func TestPortOfTheSpool(t *testing.T) {
	addrs, dir := process.FreeAddresses(t, 2), t.TempDir()
	spool := process.Start(t, filepath.Join(dir, "log"), process.Binary(t),
		"spool", "--addr", addrs[0], "--pd", addrs[1], "--data-dir", dir) // no scheduler listens there
	url := "http://" + addrs[0]
	require.Eventually(t, func() bool { return strings.HasPrefix(ask("GET", url+"/status", nil), "200 ") }, time.Minute,
		10*time.Millisecond)
	post := func(rows io.Reader) string {
		return ask("POST", url+"/write?consistency=any&format=csv", io.MultiReader(strings.NewReader("key,value\n"), rows))
	}
	repeated := func(text string, n int) io.Reader {
		parts := make([]io.Reader, n)
		for i := range parts {
			parts[i] = strings.NewReader(text)
		}
		return io.MultiReader(parts...)
	}
	long := "k," + strings.Repeat("v", mib-3) + "\n"
	require.Regexp(t, "^413 .*500000 rows", post(repeated(strings.Repeat("k,v\n", 500_000), times())))
	require.Regexp(t, "^413 .*64 MiB", post(repeated(long, times()*64)))
	if size.Full() {
		require.Contains(t, each(times()*192/60, func() error { return fmt.Errorf("%s", post(repeated(long, 60))) }),
			"limit of 192 MiB")
		var most strings.Builder
		for i := range 500_000 {
			fmt.Fprintf(&most, "k%07d,1\n", i)
		}
		require.Regexp(t, "^202 ", post(strings.NewReader(most.String())))
	}
	require.Regexp(t, "^403 ", ask("POST", url+"/purge", nil, "Origin", "http://foreign.example"))
	exceedHTTP(t, addrs[0], "/status", size.Pick(16, 1024))
	require.Regexp(t, "^202 ", post(strings.NewReader("k,v\n")))
	staysSmall(t, spool)
}

// The limits are above what TiKV's client sends, even in a store with little memory.
func TestLargeTransactionsPass(t *testing.T) {
	c := start(t)
	client, err := rawclient.OpenTxn(t.Context(), c.PD(), rpc.Files{}, false)
	require.NoError(t, err)
	defer client.Close()
	commit := func(prefix, keys int, value []byte) error {
		txn, err := client.Begin()
		for i := 0; i < keys && err == nil; i++ {
			err = txn.Set(fmt.Appendf(nil, "%03d/%06d", prefix, i), value)
		}
		if err != nil {
			return err
		}
		return txn.Commit(t.Context())
	}
	require.NoError(t, commit(0, size.Pick(20_000, 200_000), []byte("value")))
	var writers errgroup.Group
	for i := range size.Pick(4, 64) {
		writers.Go(func() error { return commit(1+i, 1, make([]byte, 4*mib)) })
	}
	require.NoError(t, writers.Wait())
}
