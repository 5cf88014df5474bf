package bench

import (
	"context"
	stderrors "errors"
	"io"
	"os"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"google.golang.org/grpc"

	"github.com/shoal-kv/shoal/rpc"
)

// Limits are the options of `shoal bench limits`, which measures the machine without any store: how often its
// disk syncs, and how many messages pass between a client and a server that does nothing.
type Limits struct {
	// Files and Clients are the numbers of files that are synced, and of callers, at the same time.
	Files, Clients []int
	ValueSize      int
	Duration       time.Duration // of each measurement
	Dir            string        // on the disk to measure
	Progress       io.Writer
}

// Limit is one measurement of the machine.
type Limit struct {
	What string `json:"what"`
	// Parallel is the number of files, callers or streams.
	Parallel  int     `json:"parallel"`
	PerSecond float64 `json:"per_second"`
	// P50 and P99 are latencies in microseconds: of a sync, of a call, or of a message on a stream.
	P50 int64 `json:"p50_us"`
	P99 int64 `json:"p99_us"`
}

// MachineLimits is the result of `shoal bench limits`.
type MachineLimits struct {
	Command   string  `json:"command,omitempty"`
	ValueSize int     `json:"value_size"`
	Seconds   float64 `json:"seconds"`
	Limits    []Limit `json:"limits"`
}

const (
	syncedBytes = 4 << 10
	// syncedFile is the size at which writing continues at the beginning of the file.
	syncedFile = 64 << 20
	// streamBatch is the number of commands in a message on a stream. A client with many concurrent operations
	// sends them together.
	streamBatch = 64
	maxFiles    = 1000
	maxLimit    = 10 * time.Minute
)

func (o *Limits) validate() error {
	for _, n := range o.Files {
		if n < 1 || n > maxFiles {
			return errors.Errorf("--files has %d; each number must be between 1 and %d", n, maxFiles)
		}
	}
	for _, n := range o.Clients {
		if n < 1 || n > maxComparedClients {
			return errors.Errorf("--clients has %d; each number must be between 1 and %d", n, maxComparedClients)
		}
	}
	if o.ValueSize < 0 || o.ValueSize > maxComparedValue {
		return errors.Errorf("--value-size is %d; it must be between 0 and %d", o.ValueSize, maxComparedValue)
	}
	if o.Duration <= 0 || o.Duration > maxLimit {
		return errors.Errorf("--duration is %v; it must be more than nothing and at most %v", o.Duration, maxLimit)
	}
	return nil
}

// RunLimits measures the machine. If ctx ends earlier, it returns what has been measured so far.
func RunLimits(ctx context.Context, o Limits) (*MachineLimits, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	r := &MachineLimits{ValueSize: o.ValueSize, Seconds: o.Duration.Seconds()}
	add := func(numbers []int, measure func(n int) (Limit, error)) error {
		for _, n := range numbers {
			l, err := measure(n)
			if err != nil || ctx.Err() != nil {
				return err
			}
			if r.Limits = append(r.Limits, l); o.Progress != nil {
				newScreen(o.Progress).line("%-14s %5d  %9.0f/s", l.What, l.Parallel, l.PerSecond)
			}
		}
		return nil
	}
	for _, err := range []error{
		add(o.Files, func(n int) (Limit, error) { return syncLimit(ctx, o.Dir, n, o.Duration) }),
		add(o.Clients, func(n int) (Limit, error) { return callLimit(ctx, n, o.ValueSize, o.Duration) }),
		add(o.Clients, func(n int) (Limit, error) { return streamLimit(ctx, n, o.ValueSize, o.Duration) }),
	} {
		if err != nil {
			return nil, err
		}
	}
	return r, nil
}

// repeated is a workload with one kind of operation. of returns the function with which a client performs it.
type repeated struct {
	what string
	of   func(client int) repeat
}

type repeat func(ctx context.Context) error

func (w repeated) kinds() []string            { return []string{w.what} }
func (w repeated) client(id int) actor        { return w.of(id) }
func (repeat) draw(uint64) int                { return 0 }
func (f repeat) do(ctx context.Context) error { return f(ctx) }

// limit measures a workload. It multiplies the measured rate by times, for operations that contain several.
func limit(ctx context.Context, w repeated, parallel, times int, duration time.Duration) (Limit, error) {
	r := drive(ctx, Options{Clients: parallel, Warmup: duration / 5, Duration: duration}, w, &servers{})
	if r.Total.Errors > 0 {
		return Limit{}, errors.Errorf("%s: %s", w.what, r.FirstError)
	}
	return Limit{w.what, parallel, r.Total.PerSecond * float64(times), r.Total.P50, r.Total.P99}, nil
}

// syncLimit appends to files and syncs them, each file independently of the others.
func syncLimit(ctx context.Context, dir string, files int, duration time.Duration) (Limit, error) {
	var opened []*os.File
	defer func() {
		for _, f := range opened {
			_ = f.Close() // its content is not needed
			_ = os.Remove(f.Name())
		}
	}()
	for range files {
		f, err := os.CreateTemp(dir, "shoal-limits-")
		if err != nil {
			return Limit{}, errors.Annotate(err, "--dir")
		}
		opened = append(opened, f)
	}
	block := noise()[:syncedBytes]
	return limit(ctx, repeated{"sync", func(id int) repeat {
		written := int64(0)
		return func(context.Context) error {
			if _, err := opened[id].WriteAt(block, written%syncedFile); err != nil {
				return err
			}
			written += syncedBytes
			return opened[id].Sync()
		}
	}}, files, 1, duration)
}

// echo is a server that always sends the same answer.
type echo struct {
	tikvpb.UnimplementedTikvServer
	answer *kvrpcpb.RawGetResponse
}

func (e *echo) RawGet(context.Context, *kvrpcpb.RawGetRequest) (*kvrpcpb.RawGetResponse, error) {
	return e.answer, nil
}

func (e *echo) BatchCommands(s tikvpb.Tikv_BatchCommandsServer) error {
	response := &tikvpb.BatchCommandsResponse_Response{
		Cmd: &tikvpb.BatchCommandsResponse_Response_RawGet{RawGet: e.answer},
	}
	for {
		request, err := s.Recv()
		if err != nil {
			if stderrors.Is(err, io.EOF) {
				return nil
			}
			return err
		}
		answer := &tikvpb.BatchCommandsResponse{RequestIds: request.RequestIds}
		for range request.Requests {
			answer.Responses = append(answer.Responses, response)
		}
		if err := s.Send(answer); err != nil {
			return err
		}
	}
}

// echoConnections is the number of connections to a store that the client library opens.
const echoConnections = 4

// withEcho calls do with clients of an echo server in this process, over loopback.
func withEcho(valueSize int, do func([]tikvpb.TikvClient) (Limit, error)) (Limit, error) {
	listener, err := rpc.Listen("127.0.0.1:0")
	if err != nil {
		return Limit{}, err
	}
	server := grpc.NewServer(rpc.ServerOptions(rpc.Security{})...)
	tikvpb.RegisterTikvServer(server, &echo{answer: &kvrpcpb.RawGetResponse{Value: make([]byte, valueSize)}})
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(listener) }) // ends at Stop
	defer serving.Wait()
	defer server.Stop()
	var clients []tikvpb.TikvClient
	for range echoConnections {
		conn, err := rpc.Dial(listener.Addr().String(), rpc.Security{})
		if err != nil {
			return Limit{}, err
		}
		defer func() { _ = conn.Close() }() // all calls have ended
		clients = append(clients, tikvpb.NewTikvClient(conn))
	}
	return do(clients)
}

// callLimit measures gRPC calls that return a value.
func callLimit(ctx context.Context, callers, valueSize int, duration time.Duration) (Limit, error) {
	return withEcho(valueSize, func(clients []tikvpb.TikvClient) (Limit, error) {
		return limit(ctx, repeated{"gRPC call", func(id int) repeat {
			request := &kvrpcpb.RawGetRequest{Key: comparedKey(id)}
			return func(ctx context.Context) error {
				_, err := clients[id%len(clients)].RawGet(ctx, request)
				return err
			}
		}}, callers, 1, duration)
	})
}

// streamLimit measures gRPC messages that contain many commands, and counts the commands.
func streamLimit(ctx context.Context, streams, valueSize int, duration time.Duration) (Limit, error) {
	return withEcho(valueSize, func(clients []tikvpb.TikvClient) (Limit, error) {
		message := &tikvpb.BatchCommandsRequest{}
		for id := range streamBatch {
			get := &tikvpb.BatchCommandsRequest_Request_RawGet{RawGet: &kvrpcpb.RawGetRequest{Key: comparedKey(id)}}
			message.Requests = append(message.Requests, &tikvpb.BatchCommandsRequest_Request{Cmd: get})
			message.RequestIds = append(message.RequestIds, uint64(id))
		}
		opened := make([]tikvpb.Tikv_BatchCommandsClient, streams)
		for i := range opened {
			var err error
			// The streams end when the server stops.
			if opened[i], err = clients[i%len(clients)].BatchCommands(context.WithoutCancel(ctx)); err != nil {
				return Limit{}, errors.WithStack(err)
			}
		}
		return limit(ctx, repeated{"gRPC stream", func(id int) repeat {
			return func(context.Context) error {
				if err := opened[id].Send(message); err != nil {
					return err
				}
				_, err := opened[id].Recv()
				return err
			}
		}}, streams, streamBatch, duration)
	})
}

func (r *MachineLimits) setCommand(line string) { r.Command = line }

// print writes the result as text.
func (r *MachineLimits) print(w io.Writer) error {
	p := &printer{w: w}
	p.f("%-12s %8s %12s %9s %9s\n", "", "parallel", "per second", "p50 ms", "p99 ms")
	for _, l := range r.Limits {
		p.f("%-12s %8d %12.0f %9.3f %9.3f\n", l.What, l.Parallel, l.PerSecond, float64(l.P50)/1000, float64(l.P99)/1000)
	}
	p.f("\nsync: %d bytes appended to a file and synced; gRPC: answers of %d bytes over loopback, from a server in\n",
		syncedBytes,
		r.ValueSize)
	p.f("this process, as calls or as streams of messages with %d commands, which are counted\n", streamBatch)
	if r.Command != "" {
		p.f("again: %s\n", r.Command)
	}
	return p.err
}
