package server

import (
	"context"
	"net"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/usage"
)

// Usage returns what the clients have used since the server's start.
func (s *Server) Usage() usage.Report { return s.usage.Report(time.Now()) }

// clientOf names the sender of a request in the usage: by its certificate, or else by its host.
func (a *Access) clientOf(ctx context.Context) usage.Client {
	if c := a.Security.CallerOf(ctx); c.Name != "" {
		return usage.Client{Certificate: c.Name}
	}
	from, ok := peer.FromContext(ctx)
	if !ok || from.Addr == nil {
		return usage.Client{}
	}
	if tcp, ok := from.Addr.(*net.TCPAddr); ok {
		return usage.Client{Address: tcp.IP.String()}
	}
	return usage.Client{Address: from.Addr.String()}
}

// byKind keeps the usage of reads and of writes apart. Each sum is attributed to one of the keys that it
// covers, and a program often reads other keys than it writes.
type byKind[T any] struct{ reads, writes T }

func (k *byKind[T]) of(m method) *T {
	if m.countsAsWrite() {
		return &k.writes
	}
	return &k.reads
}

// meters count the usage of a stream.
type meters = byKind[*usage.Meter]

// messageUsage is what the reads or the writes of a message have used.
type messageUsage struct {
	usage.Amount
	// key[:length] is a prefix of the last key of a point command or a blind task, as clients of the version
	// send it. It is a copy, because a refused get is answered at once, and another request then reuses its
	// memory.
	key     [64]byte
	length  int
	version keyspace.Layout
}

func (u *messageUsage) noteKey(key []byte, version keyspace.Layout) {
	if len(key) > 0 {
		u.length, u.version = copy(u.key[:], key), version
	}
}

func (u *messageUsage) addTo(m *usage.Meter, now time.Time) {
	if u.Amount != (usage.Amount{}) && m.Add(now, u.Amount) && u.length > 0 {
		m.Pass(now, u.key[:u.length], u.version)
	}
}

// countTasks adds to the usage of a stream's client what its tasks have used.
func countTasks(to meters, now time.Time, a usage.Amount, tasks []*request.Task) {
	first := tasks[0].Owner.(*received)
	if m := *to.of(first.kind()); m.Add(now, a) {
		m.Pass(now, tasks[0].Uses.First(), first.req.GetContext().GetApiVersion())
	}
}

// countWork adds the time of a read that still runs to the usage of its client. The store's own reads have
// none.
func (s *Server) countWork(ctx context.Context, r *received, work time.Duration) {
	if by := s.access.clientOf(ctx); by != (usage.Client{}) {
		s.usage.Add(time.Now(), by, usage.Amount{ReadTime: work}, r.task.Uses.First(), r.req.GetContext().GetApiVersion())
	}
}

// countCall adds a unary call to the usage of its client.
func (s *Server) countCall(ctx context.Context, r *received, resp request.Response) {
	a := usage.Amount{ReadTime: max(0, r.spent.reading-r.spent.counted)}
	if r.kind().countsAsWrite() {
		a.Writes, a.WrittenBytes = 1, uint64(r.req.(interface{ Size() int }).Size())
	} else {
		a.Reads, a.ReadBytes = 1, uint64(resp.Size())
		r.admitted.Reads.Take(int(a.ReadBytes))
	}
	s.countTagged(r, int(a.ReadBytes), 1)
	s.usage.Add(time.Now(), s.access.clientOf(ctx), a, r.task.Uses.First(), r.req.GetContext().GetApiVersion())
}
