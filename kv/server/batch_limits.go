package server

import (
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/kv/commands"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/rpc"
)

// The limits that a stream checks before it decodes, because a decoded message may need fifty times its size.
const (
	// maxCommands limits the commands of a message. client-go sends at most 128 by default.
	maxCommands = 16_384
	// maxContext limits the size of a command's Context.
	maxContext = 1 << 20
	// maxSpecial limits what is decoded of a request that the store does not perform.
	maxSpecial = 4 << 10
	// maxDelayed limits the test commands with a delay on all streams. Each has a goroutine.
	maxDelayed = 1024
)

var (
	errManyCommands = errors.Errorf("the message has more than %d commands", maxCommands)
	errManyFields   = &region.ServerIsBusyError{Reason: "the requests of one message have too many keys together"}
	errLongContext  = status.Errorf(codes.ResourceExhausted, "a request's context has more than %d bytes", maxContext)
)

// checkFields counts the fields of a command, and returns the reason why it must not be decoded. If only the
// whole message has too many, the client repeats the command.
func (l *callerBatches) checkFields(body []byte) error {
	if !l.large {
		return nil
	}
	switch n := rpc.CountFields(body); {
	case n > rpc.MaxFields:
		return &request.InvalidError{Reason: (&rpc.FieldsError{Fields: n}).Error()}
	case l.fields+n > rpc.MaxFields:
		return errManyFields
	default:
		l.fields += n
		return nil
	}
}

// refuseUndecoded answers a command of which it decodes only the Context. An error ends the stream.
func (st *stream) refuseUndecoded(of method, body []byte, id uint64, why error) error {
	req := methods[of].request()
	if num, _, n := protowire.ConsumeField(body); num == contextField && n > 0 && n <= maxContext {
		if err := undecodable(id, req.Unmarshal(body[:n])); err != nil {
			return err
		}
	}
	command, mode := commands.For(&st.server.rules, req, st.server.now())
	failure := request.NewFailure(why, req.GetContext().GetRegionId()).For(request.ClientOf(req.GetContext(), mode))
	st.server.metrics.done(of, 1, 0, failure)
	st.mu.Lock()
	defer st.mu.Unlock()
	err := st.answers.addResponse(id, of, command.Fail(failure), errcode.TooLarge)
	st.answered()
	return err
}

// answerEmpty answers the test command after its delay. Its response has no field for a refusal, so an error
// ends the stream.
func (st *stream) answerEmpty(id uint64, req *tikvpb.BatchCommandsEmptyRequest) error {
	if req.GetDelayTime() == 0 {
		return st.answerMessage(id, emptyResponse(req.GetTestId()))
	}
	delayed := &st.server.delayed
	if delayed.Add(1) > maxDelayed {
		delayed.Add(-1)
		return status.Errorf(codes.ResourceExhausted, "the store has reached its limit of %d delayed Empty commands", maxDelayed)
	}
	spawned := st.spawn(func() {
		defer delayed.Add(-1)
		_ = st.answerMessage(id, st.delayed(req)) // if the stream has failed, its other goroutines return the error
	})
	if !spawned {
		delayed.Add(-1)
	}
	return nil
}
