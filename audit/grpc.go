package audit

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Calls records gRPC requests. Its interceptors belong behind those of the guard and of the forwarder.
type Calls struct {
	Trail *Trail
	// Class returns Change or Routine for a request that is recorded. req is nil for a stream, whose record is
	// always that of a routine.
	Class func(method string, req any) Class
	// Rejection returns the error within an answer, or "". It may be nil.
	Rejection func(answer any) string
}

// Call is the interceptor for unary calls.
func (c Calls) Call(ctx context.Context, req any, info *grpc.UnaryServerInfo, serve grpc.UnaryHandler) (any, error) {
	t, class := c.Trail, c.Class(info.FullMethod, req)
	if class == Routine {
		if err := t.Routine(ctx, info.FullMethod, req); err != nil {
			return nil, err
		}
	}
	if class != Change || t == nil {
		return serve(ctx, req)
	}
	record := recordOf(t.o.Security.OriginOf(ctx), info.FullMethod)
	t.describe(&record, req)
	if err := t.begin(&record); err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	answer, err := serve(ctx, req)
	switch {
	case err != nil:
		t.end(&record, Failed, status.Convert(err).Message())
	case c.Rejection != nil && c.Rejection(answer) != "":
		t.end(&record, Rejected, c.Rejection(answer))
	default:
		t.end(&record, Applied, "")
	}
	return answer, err
}

// Stream is the interceptor for streams.
func (c Calls) Stream(srv any, s grpc.ServerStream, info *grpc.StreamServerInfo, serve grpc.StreamHandler) error {
	if class := c.Class(info.FullMethod, nil); class == Change || class == Routine {
		if err := c.Trail.Routine(s.Context(), info.FullMethod, nil); err != nil {
			return err
		}
	}
	return serve(srv, s)
}

// Routine records a gRPC request, at most once a minute for each caller and action. req may be nil. The
// request must not be served after an error, which is a gRPC status.
func (t *Trail) Routine(ctx context.Context, action string, req any) error {
	if t == nil {
		return nil
	}
	if err := t.routine(t.o.Security.OriginOf(ctx), action, func(r *Record) { t.describe(r, req) }); err != nil {
		return status.Error(codes.FailedPrecondition, err.Error())
	}
	return nil
}

// keyRange is a request for a range of keys.
type keyRange interface {
	GetStartKey() []byte
	GetEndKey() []byte
}

// describe adds a request to its record, without the fields that only route it.
func (t *Trail) describe(r *Record, req any) {
	if in, ok := req.(keyRange); ok {
		const shown = maxField / 5 // bytes of each key
		start, end := in.GetStartKey(), in.GetEndKey()
		r.Object = string(t.o.Redaction.Line(fmt.Appendf(nil, "[%X, %X)", start[:min(len(start), shown)],
			end[:min(len(end), shown)])))
		return
	}
	encoded, _ := json.Marshal(req) // the record of a request that cannot be encoded lacks it
	v, _ := decoded(bytes.NewReader(encoded))
	if fields, ok := v.(map[string]any); ok {
		delete(fields, "header")
		delete(fields, "context")
		r.New = t.show(fields)
	}
}
