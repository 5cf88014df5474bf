//go:build e2e

// Package limits exceeds each limit of the ports of real processes that have little memory: twice, and ten
// times at full size. The port must name the limit, and serve another client meanwhile; at full size, both
// within a second. docs/operate/limits.md lists the limits, and test/e2e/gateway floods the gateway.
package limits

import (
	"bufio"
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

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shoal-kv/shoal/client/rawclient"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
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

// another is a client that asks for the port's health.
func (p port) another(ctx context.Context) error {
	conn, err := rpc.Dial(p.addr, rpc.Security{}, grpc.WithContextDialer(
		func(ctx context.Context, addr string) (net.Conn, error) {
			return otherHost.DialContext(ctx, "tcp", addr)
		}))
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = grpc_health_v1.NewHealthClient(conn).Check(ctx, &grpc_health_v1.HealthCheckRequest{})
	return err
}

// watch opens a stream that stays open, and returns the port's first answer.
func watch(ctx context.Context, conn *grpc.ClientConn) error {
	stream, err := grpc_health_v1.NewHealthClient(conn).Watch(ctx, &grpc_health_v1.HealthCheckRequest{})
	if err == nil {
		_, err = stream.Recv()
	}
	return err
}

func (p port) exceed(t *testing.T) {
	exceed := bystander(p.another).exceed
	send := func(t *testing.T, req encoded) func() error {
		return func() error {
			conn := dial(t, p.addr)
			defer conn.Close()
			return conn.Invoke(t.Context(), p.call, req, p.answer())
		}
	}
	exceed(t, "message", refusal{text: fmt.Sprintf(`vs\. %d\)`, p.message*mib)}, func(t *testing.T, f *flood) {
		f.try(send(t, large(times()*p.message)))
	})
	exceed(t, "keys", refusal{text: "the limit is 500000"}, func(t *testing.T, f *flood) {
		f.try(send(t, encoded{bytes.Repeat([]byte{2<<3 | 2, 0}, times()*rpc.MaxFields)}))
	})
	incomplete := fmt.Sprintf("limit of %d bytes of incomplete messages", p.incomplete*mib)
	exceed(t, "incomplete messages", refusal{text: incomplete, closes: true, overlap: true}, func(t *testing.T, f *flood) {
		f.each(times()*p.incomplete/p.message, send(t, large(p.message-1)))
	})
	exceed(t, "streams", refusal{text: "limit of 4096 calls and streams"}, func(t *testing.T, f *flood) {
		const perConnection = 1000 // HTTP/2 makes a client of a store wait beyond 1024
		for range times()*rpc.MaxStreams/perConnection + 1 {
			conn := dial(t, p.addr)
			f.each(perConnection, func() error { return watch(t.Context(), conn) })
		}
	})
	exceed(t, "idle connections", refusal{}, func(t *testing.T, _ *flood) {
		for range times() * connections {
			open(t, p.addr, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00")
		}
	})
}

// occupy keeps all connections busy. The port needs a moment to notice their end, so this load comes last.
func (p port) occupy(t *testing.T) {
	full := refusal{text: "limit of 64 connections", closes: true}
	bystander(p.another).exceed(t, "busy connections", full, func(t *testing.T, f *flood) {
		for range times() * connections {
			f.try(func() error {
				conn := dial(t, p.addr)
				err := watch(t.Context(), conn)
				if err != nil {
					_ = conn.Close() // it would connect again
				}
				return err
			})
		}
	})
}

// open returns a connection that has sent some bytes, and stays open until the test ends.
func open(t *testing.T, addr, sent string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	_, _ = io.WriteString(conn, sent) // the port may have closed it
	return conn
}

// ask sends a request, and returns its refusal.
func ask(ctx context.Context, from *net.Dialer, method, url string, body io.Reader, header ...string) error {
	req, err := http.NewRequestWithContext(ctx, method, url, body)
	if err != nil {
		return err
	}
	for pair := range slices.Chunk(header, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	req.Close = true
	conn, err := from.DialContext(ctx, "tcp", req.URL.Host)
	if err != nil {
		return err
	}
	// A port answers before a large request has arrived, and closes the connection. Go's client may then return
	// the failure of its write instead of the answer.
	var writing sync.WaitGroup
	defer writing.Wait()
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	writing.Go(func() { _ = req.Write(conn) })
	return refusalOn(conn)
}

// refusalOn reads an answer. Unless it is a success, the error has its status and its text.
func refusalOn(conn net.Conn) error {
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if text, _ := io.ReadAll(io.LimitReader(res.Body, 300)); res.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("%d %s", res.StatusCode, text)
	}
	return nil
}

// request returns an attempt of the host that exceeds the limits.
func request(t *testing.T, method, url string, body io.Reader, header ...string) func() error {
	return func() error { return ask(t.Context(), new(net.Dialer), method, url, body, header...) }
}

// reader is a client that gets a page.
func reader(url string) bystander {
	return func(ctx context.Context) error { return ask(ctx, &otherHost, "GET", url, nil) }
}

// exceedHTTP exceeds the limits that all HTTP ports have. The page at path must be short.
func exceedHTTP(t *testing.T, addr, path string, limit int) {
	url := "http://" + addr + path
	exceed := reader(url).exceed
	exceed(t, "foreign page", refusal{text: "^403 .*other sites"}, func(t *testing.T, f *flood) {
		f.try(request(t, "GET", url, nil, "Origin", "http://foreign.example"))
	})
	exceed(t, "header", refusal{text: "^431 .*limit of 64 KiB"}, func(t *testing.T, f *flood) {
		f.try(request(t, "GET", url, nil, "Long", strings.Repeat("x", times()*64<<10)))
	})
	exceed(t, "idle connections", refusal{}, func(t *testing.T, _ *flood) {
		for range times() * limit {
			open(t, addr, "GET /")
		}
	})
	exceed(t, "busy connections", refusal{text: `^503 .*limit of \d+ connections`}, func(t *testing.T, f *flood) {
		for range times() * limit {
			f.try(func() (err error) {
				for range 3 { // the other client may evict a connection whose request the port has not read yet
					if err = keepBusy(t, addr, path); err == nil || strings.HasPrefix(err.Error(), "503 ") {
						break
					}
				}
				return err
			})
		}
	})
}

// keepBusy opens a connection with two requests, and returns the refusal of the first. The second stays in
// progress, because its body never arrives. A refused connection stays open too.
func keepBusy(t *testing.T, addr, path string) error {
	get := "GET " + path + " HTTP/1.1\r\nHost: " + addr + "\r\n"
	return refusalOn(open(t, addr, get+"\r\n"+get+"Content-Length: 1\r\n\r\n"))
}

// repeated returns a text n times, without a copy.
func repeated(text string, n int) io.Reader {
	parts := make([]io.Reader, n)
	for i := range parts {
		parts[i] = strings.NewReader(text)
	}
	return io.MultiReader(parts...)
}

func exceedCommands(t *testing.T, store port) {
	type command = tikvpb.BatchCommandsRequest_Request
	delayed := &command{
		Cmd: &tikvpb.BatchCommandsRequest_Request_Empty{Empty: &tikvpb.BatchCommandsEmptyRequest{DelayTime: 600_000}},
	}
	long := &command{Cmd: &tikvpb.BatchCommandsRequest_Request_RawGet{RawGet: &kvrpcpb.RawGetRequest{
		Context: &kvrpcpb.Context{ResourceGroupTag: make([]byte, times()*mib)}, Key: []byte("k"),
	}}}
	for _, c := range []struct {
		limit, text string
		commands    []*command
	}{
		{"number", "more than 16384 commands", slices.Repeat([]*command{delayed}, times()*16384)},
		{"delayed", "1024 delayed", slices.Repeat([]*command{delayed}, times()*1024)},
		{"context", "context has more than 1048576 bytes", []*command{long}},
	} {
		bystander(store.another).exceed(t, c.limit, refusal{text: c.text}, func(t *testing.T, f *flood) {
			stream, err := tikvpb.NewTikvClient(dial(t, store.addr)).BatchCommands(t.Context())
			require.NoError(t, err)
			f.try(func() error {
				// If the store has ended the stream, Recv returns the reason.
				_ = stream.Send(&tikvpb.BatchCommandsRequest{Requests: c.commands, RequestIds: make([]uint64, len(c.commands))})
				_, err := stream.Recv()
				return err
			})
		})
	}
}

func TestPortsOfStoreAndScheduler(t *testing.T) {
	c := start(t)
	store := port{c.Addrs[0], "/tikvpb.Tikv/RawBatchGet", func() any { return new(kvrpcpb.RawBatchGetResponse) }, 64, 128}
	scheduler := port{c.PD(), "/pdpb.PD/SplitRegions", func() any { return new(pdpb.SplitRegionsResponse) }, 16, 64}
	peers := strings.TrimPrefix(c.Scheduler.Args[slices.Index(c.Scheduler.Args, "--peer-urls")+1], "http://")
	t.Run("store", store.exceed)
	t.Run("commands", func(t *testing.T) { exceedCommands(t, store) })
	t.Run("status server", func(t *testing.T) { exceedHTTP(t, c.Status[0], "/status", 256) })
	t.Run("scheduler", scheduler.exceed)
	t.Run("scheduler's pages", func(t *testing.T) {
		url := "http://" + c.PD() + "/pd/api/v1/config"
		reader(url).exceed(t, "body", refusal{text: "^413 .*4194304 bytes"}, func(t *testing.T, f *flood) {
			f.try(request(t, "POST", url, repeated(strings.Repeat(" ", mib), times()*4)))
		})
		exceedHTTP(t, c.PD(), "/version", connections)
	})
	t.Run("scheduler's peers", func(t *testing.T) { exceedHTTP(t, peers, "/version", 256) })
	t.Run("occupied store", store.occupy)
	t.Run("occupied scheduler", scheduler.occupy)
	staysSmall(t, c.Stores[0])
	staysSmall(t, c.Scheduler)
}

func TestPortOfTheSpool(t *testing.T) {
	addrs, dir := process.FreeAddresses(t, 2), t.TempDir()
	spool := process.Start(t, filepath.Join(dir, "log"), process.Binary(t),
		"spool", "--addr", addrs[0], "--pd", addrs[1], "--data-dir", dir) // no scheduler listens there
	url := "http://" + addrs[0]
	write := url + "/write?consistency=any&format=csv"
	writer := bystander(func(ctx context.Context) error {
		return ask(ctx, &otherHost, "POST", write, strings.NewReader("key,value\nk,v\n"))
	})
	_, err := writer.served(t.Context())
	require.NoError(t, err)
	post := func(t *testing.T, rows io.Reader) func() error {
		return request(t, "POST", write, io.MultiReader(strings.NewReader("key,value\n"), rows))
	}
	long := "k," + strings.Repeat("v", mib-3) + "\n"
	writer.exceed(t, "rows", refusal{text: "^413 .*500000 rows"}, func(t *testing.T, f *flood) {
		f.try(post(t, repeated(strings.Repeat("k,v\n", 500_000), times())))
	})
	writer.exceed(t, "body", refusal{text: "^413 .*64 MiB"}, func(t *testing.T, f *flood) {
		f.try(post(t, repeated(long, times()*64)))
	})
	if size.Full() {
		full := refusal{text: "503 .*limit of 192 MiB", closes: true, overlap: true, upload: promptly}
		writer.exceed(t, "requests in progress", full, func(t *testing.T, f *flood) {
			f.each(times()*192/60, func() error { return post(t, repeated(long, 60))() })
		})
		var most strings.Builder
		for i := range 500_000 {
			fmt.Fprintf(&most, "k%07d,1\n", i)
		}
		require.NoError(t, post(t, strings.NewReader(most.String()))())
	}
	require.ErrorContains(t, request(t, "POST", url+"/purge", nil, "Origin", "http://foreign.example")(), "403 ")
	exceedHTTP(t, addrs[0], "/status", 1024)
	_, err = writer.served(t.Context())
	require.NoError(t, err)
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
