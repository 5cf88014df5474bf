// Package backup (internal) contains the part of backups that stores and `shoal ctl` share: the service that
// sends the rows of a part of a region, and the sums by which data is compared.
//
// The service has two methods. The request of both is a brpb.BackupRequest, of which these fields are used:
// context (cluster, region, epoch and peer; with replica_read any replica serves), start_key and end_key
// (stored keys, within the region), is_raw_kv, and for transactions end_version (the rows are those that a
// reader would see at this timestamp), start_version (if it is not 0, only keys that have changed after it),
// and rate_limit (packed bytes per second; 0 means no limit).
//
//	Read  sends SnapshotChunks, whose data is a file in the format of package snapfile, and a summary
//	Sum   sends only the summary
//
// Before it reads at a timestamp, the client must resolve the locks of older transactions: the service
// ignores them.
package backup

import (
	"context"
	"encoding/json"
	stderrors "errors"
	"io"

	"github.com/pingcap/errors"
	brpb "github.com/pingcap/kvproto/pkg/brpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

const (
	serviceName = "shoal.Backup"
	readMethod  = "Read"
	sumMethod   = "Sum"
	// summaryKey is the key of the summary in the trailer.
	summaryKey = "shoal-backup-summary"
)

// Summary describes what was read.
type Summary struct {
	// Lasting are the rows without an expiry, and Expiring the raw rows with one.
	Lasting  Sum `json:"lasting,omitzero"`
	Expiring Sum `json:"expiring,omitzero"`
	// Replaced are the rows as of start_version whose keys have changed since.
	Replaced Sum `json:"replaced,omitzero"`
	// Time is when the store took its snapshot, in seconds since 1970; 0 if raw values cannot expire.
	Time uint64 `json:"time,omitempty"`
	// EmptyValues is set if keys of transactions with an empty value count as rows, and Empty is their number.
	EmptyValues bool   `json:"empty_values,omitempty"`
	Empty       uint64 `json:"empty,omitempty"`
	// Ingested is set if rows may have been ingested after start_version. Their commit timestamp may be below
	// it, and then they are not among the changes.
	Ingested bool `json:"ingested,omitempty"`
}

// emptyValuesKey is the key in the metadata of a request by which WithEmptyValues asks.
const emptyValuesKey = "shoal-backup-empty-values"

// WithEmptyValues returns a context whose requests also read the keys of transactions that have an empty
// value. Among changes an empty value means a deletion, so each other value then ends with PutMark. A store
// of an earlier release ignores the request, which its Summary shows.
func WithEmptyValues(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, emptyValuesKey, "true")
}

// WantsEmptyValues reports whether the client of a request has called WithEmptyValues.
func WantsEmptyValues(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, emptyValuesKey)) > 0
}

// PutMark is the byte that distinguishes an empty value from a deletion. Sums do not include it.
const PutMark = 1

// AddRow adds a row. expiry is 0 for one that never expires.
func (s *Summary) AddRow(cf byte, key, value []byte, expiry uint64) {
	if expiry > 0 {
		s.Expiring.AddRow(cf, key, value)
	} else {
		s.Lasting.AddRow(cf, key, value)
	}
}

// Add adds the summary of another part.
func (s *Summary) Add(other Summary) {
	s.Lasting.Add(other.Lasting)
	s.Expiring.Add(other.Expiring)
	s.Replaced.Add(other.Replaced)
}

// Server serves the requests.
type Server interface {
	// ReadRows sends the rows to a stream, or nowhere if sum is set, and returns their summary.
	ReadRows(req *brpb.BackupRequest, to grpc.ServerStream, sum bool) (Summary, error)
}

// Register adds the service to a gRPC server.
func Register(to grpc.ServiceRegistrar, s Server) {
	serve := func(sum bool) grpc.StreamHandler {
		return func(_ any, stream grpc.ServerStream) error {
			req := new(brpb.BackupRequest)
			if err := stream.RecvMsg(req); err != nil {
				return err
			}
			summary, err := s.ReadRows(req, stream, sum)
			if err != nil {
				return err
			}
			text, err := json.Marshal(summary)
			stream.SetTrailer(metadata.Pairs(summaryKey, string(text)))
			return err
		}
	}
	to.RegisterService(&grpc.ServiceDesc{
		ServiceName: serviceName, HandlerType: (*Server)(nil),
		Streams: []grpc.StreamDesc{
			{StreamName: readMethod, Handler: serve(false), ServerStreams: true},
			{StreamName: sumMethod, Handler: serve(true), ServerStreams: true},
		},
	}, s)
}

// Read requests rows from a store. receive reads the stream, and returns after its last message.
func Read(ctx context.Context, store grpc.ClientConnInterface, req *brpb.BackupRequest,
	receive func(grpc.ClientStream) error,
) (Summary, error) {
	return call(ctx, store, readMethod, req, receive)
}

// SumUp requests only the summary from a store.
func SumUp(ctx context.Context, store grpc.ClientConnInterface, req *brpb.BackupRequest) (Summary, error) {
	return call(ctx, store, sumMethod, req, func(stream grpc.ClientStream) error {
		if err := stream.RecvMsg(new(brpb.BackupResponse)); !stderrors.Is(err, io.EOF) {
			return err
		}
		return nil
	})
}

func call(ctx context.Context, store grpc.ClientConnInterface, method string, req *brpb.BackupRequest,
	receive func(grpc.ClientStream) error,
) (s Summary, err error) {
	ctx, cancel := context.WithCancel(ctx) // ends the stream after an error of receive
	defer cancel()
	stream, err := store.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, "/"+serviceName+"/"+method)
	if err != nil {
		return s, err
	}
	if err := stream.SendMsg(req); err != nil && !stderrors.Is(err, io.EOF) { // after io.EOF, RecvMsg returns the reason
		return s, err
	}
	if err := stream.CloseSend(); err != nil {
		return s, err
	}
	if err := receive(stream); err != nil {
		return s, err
	}
	text := stream.Trailer().Get(summaryKey)
	if len(text) != 1 {
		return s, errors.New("the store's answer ends without a summary")
	}
	return s, errors.Annotate(json.Unmarshal([]byte(text[0]), &s), "the store's summary")
}
