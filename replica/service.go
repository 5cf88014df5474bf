package replica

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	stderrors "errors"
	"slices"
	"time"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"github.com/shoal-kv/shoal/kv/raftstore/transport"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/replica/internal/machine"
	"github.com/shoal-kv/shoal/rpc"
)

// Hosts call each other through one gRPC server: the raftstore's streams, and this service.
const (
	serviceName    = "shoal.Replica"
	createMethod   = "Create"
	greetMethod    = "Greet"
	beginMethod    = "Begin"
	inviteMethod   = "Invite"
	changeMethod   = "Change"
	transferMethod = "Transfer"
	applyMethod    = "Apply"
	locateMethod   = "Locate"
	joinMethod     = "Join"
	surveyMethod   = "Survey"
	recoverMethod  = "Recover"
	meetMethod     = "Meet"
	deleteMethod   = "Delete"
	destroyMethod  = "Destroy"
	claimMethod    = "Claim"
	checksumMethod = "Checksum"
	profileMethod  = "Profile"
)

// frame is a message of the service. Each method has its own format.
type frame []byte

var _ rpc.Message = (*frame)(nil)

func (f *frame) Reset()    { *f = nil }
func (f *frame) Size() int { return len(*f) }

func (f *frame) MarshalToSizedBuffer(b []byte) (int, error) {
	return copy(b[len(b)-len(*f):], *f), nil
}

func (f *frame) Unmarshal(b []byte) error {
	*f = slices.Clone(b)
	return nil
}

func invoke(ctx context.Context, to *grpc.ClientConn, method string, body []byte) ([]byte, error) {
	in, out := frame(body), frame(nil)
	err := to.Invoke(ctx, "/"+serviceName+"/"+method, &in, &out)
	return out, err
}

// ask calls a method whose request and answer are JSON.
func (h *Host) ask(ctx context.Context, addr, method string, request, answer any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	conn, err := h.conn(addr)
	if err != nil {
		return err
	}
	reply, err := invoke(ctx, conn, method, body)
	if err != nil {
		return err
	}
	return json.Unmarshal(reply, answer)
}

// register adds the services of this host to a server.
func (h *Host) register(to *grpc.Server) {
	tikvpb.RegisterTikvServer(to, &raftService{t: h.transport})
	about := &grpc.ServiceDesc{ServiceName: serviceName, HandlerType: (*any)(nil)}
	for name, answer := range map[string]func(context.Context, []byte) ([]byte, error){ // order-free: methods
		createMethod: h.answerCreate, greetMethod: h.answerGreet, beginMethod: h.answerBegin,
		inviteMethod: h.answerInvite,
		changeMethod: h.answerChange, transferMethod: h.answerTransfer, applyMethod: h.answerApply,
		locateMethod: h.answerLocate, joinMethod: h.answerJoin,
		surveyMethod: h.answerSurvey, recoverMethod: h.answerRecover, meetMethod: h.answerMeet,
		deleteMethod: h.answerDelete, destroyMethod: h.answerDestroy, claimMethod: h.answerClaim,
		checksumMethod: h.answerChecksum, profileMethod: h.answerProfile,
	} {
		about.Methods = append(about.Methods, grpc.MethodDesc{
			MethodName: name,
			Handler: func(_ any, ctx context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
				var in frame
				if err := decode(&in); err != nil {
					return nil, err
				}
				out, err := answer(ctx, in)
				return (*frame)(&out), err
			},
		})
	}
	to.RegisterService(about, h)
}

// groupOf returns the group with this region, or nil if this host has no replica of it.
func (h *Host) groupOf(region uint64) *Group {
	g, _ := h.regions.Load(region)
	found, _ := g.(*Group)
	return found
}

// A forwarded command is the ID of the group's region, the term of InTerm or 0, and the command with its
// kind. The answer begins with its own kind.
const (
	kindApplied      = 1 // then the index and the result
	kindElsewhere    = 2 // the host does not lead: the command may be sent again
	kindBusy         = 3
	kindRejected     = 4 // then the reason
	kindUndetermined = 5 // then the reason
	kindTermChanged  = 6
	kindRepeated     = 7 // like kindApplied
	kindExpired      = 8
	kindUnsupported  = 9 // then the addresses of the members
)

const (
	indexSize = 8
	headSize  = 16
	// commandHead is the largest size of a command without its data.
	commandHead = 25
)

// forward sends a command to the leader.
func (g *Group) forward(ctx context.Context, to place, c *call) machine.Answer {
	elsewhere := machine.Answer{Outcome: machine.Rejected, Err: &region.NotLeaderError{}}
	conn, err := g.h.conn(to.Leader)
	if err != nil {
		return machine.Answer{Outcome: machine.Rejected, Err: err}
	}
	if !connected(ctx, conn) {
		return elsewhere // the command was not sent
	}
	ctx, release := g.whileLeads(ctx, to.Leader)
	defer release()
	// An error of NewStream, such as when the leader closes, proves that the command was not sent, so it can be
	// repeated. An error of Invoke would not prove that.
	stream, err := conn.NewStream(ctx, new(grpc.StreamDesc), "/"+serviceName+"/"+applyMethod)
	if err != nil {
		return elsewhere
	}
	body := binary.BigEndian.AppendUint64(make([]byte, 0, headSize+commandHead+len(c.Data)), to.Region)
	body = binary.BigEndian.AppendUint64(body, c.term)
	request, reply := frame(c.AppendTo(body)), frame(nil)
	if err = stream.SendMsg(&request); err == nil {
		err = stream.RecvMsg(&reply)
	}
	if err == nil && len(reply) == 0 {
		err = errors.New("an empty answer")
	}
	if c.Extended() && status.Code(err) == codes.InvalidArgument { // it cannot decode the command
		return machine.Answer{Outcome: machine.Rejected, Err: unsupportedError(to.Leader)}
	}
	if err != nil {
		err = cmp.Or(context.Cause(ctx), err)
		return machine.Answer{Outcome: machine.Undetermined, Err: errors.Annotatef(err, "the leader at %s", to.Leader)}
	}
	return decodeAnswer(reply)
}

// decodeAnswer reads the leader's answer to a forwarded command, which is not empty.
func decodeAnswer(reply []byte) machine.Answer {
	rest := reply[1:]
	switch {
	case (reply[0] == kindApplied || reply[0] == kindRepeated) && len(rest) >= indexSize:
		return machine.Answer{Result: machine.Result{
			Index: binary.BigEndian.Uint64(rest), Data: rest[indexSize:], Repeated: reply[0] == kindRepeated,
		}}
	case reply[0] == kindExpired:
		return machine.Answer{Result: machine.Result{Expired: true}}
	case reply[0] == kindElsewhere:
		return machine.Answer{Outcome: machine.Rejected, Err: &region.NotLeaderError{}}
	case reply[0] == kindUnsupported:
		return machine.Answer{Outcome: machine.Rejected, Err: unsupportedError(rest)}
	case reply[0] == kindBusy:
		return machine.Answer{Outcome: machine.Rejected, Err: ErrBusy}
	case reply[0] == kindTermChanged:
		return machine.Answer{Outcome: machine.Rejected, Err: ErrTermChanged}
	case reply[0] == kindRejected:
		return machine.Answer{Outcome: machine.Rejected, Err: errors.New(string(rest))}
	}
	return machine.Answer{Outcome: machine.Undetermined, Err: errors.New(string(rest))}
}

// connectTimeout is how long a command waits for a connection to the leader, before it looks for another
// leader.
const connectTimeout = time.Second

// connected waits until there is a connection. A command that is sent without one could be lost or not, and
// gRPC does not tell which.
func connected(ctx context.Context, conn *grpc.ClientConn) bool {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	for {
		state := conn.GetState()
		switch state {
		case connectivity.Ready:
			return true
		case connectivity.TransientFailure, connectivity.Shutdown:
			return false
		case connectivity.Idle:
			conn.Connect()
		}
		if !conn.WaitForStateChange(ctx, state) {
			return false
		}
	}
}

// answerApply applies another host's command if this host leads.
func (h *Host) answerApply(ctx context.Context, body []byte) ([]byte, error) {
	if len(body) < headSize {
		return nil, status.Error(codes.InvalidArgument, "the command has no group")
	}
	g := h.groupOf(binary.BigEndian.Uint64(body))
	if g == nil {
		return []byte{kindElsewhere}, nil
	}
	c := call{term: binary.BigEndian.Uint64(body[indexSize:])}
	var err error
	if c.Command, err = machine.DecodeCommand(body[headSize:]); err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	answer := g.propose(ctx, &c)
	if answer.Expired {
		return []byte{kindExpired}, nil
	}
	if answer.Outcome == machine.Applied {
		kind := byte(kindApplied)
		if answer.Repeated {
			kind = kindRepeated
		}
		return append(binary.BigEndian.AppendUint64([]byte{kind}, answer.Index), answer.Data...), nil
	}
	cause, retry := translate(answer.Err)
	var outdated unsupportedError
	switch {
	case stderrors.As(cause, &outdated):
		return append([]byte{kindUnsupported}, outdated...), nil
	case answer.Outcome == machine.Undetermined:
		return append([]byte{kindUndetermined}, cause.Error()...), nil
	case retry || g.Err() != nil:
		return []byte{kindElsewhere}, nil //nolint:nilerr // the caller tries another host
	case stderrors.Is(cause, ErrTermChanged):
		return []byte{kindTermChanged}, nil
	case stderrors.Is(cause, ErrBusy):
		return []byte{kindBusy}, nil
	}
	return append([]byte{kindRejected}, cause.Error()...), nil
}

// raftService passes the streams of other hosts to the transport.
type raftService struct {
	tikvpb.UnimplementedTikvServer
	t *transport.Transport
}

func (s *raftService) Raft(stream tikvpb.Tikv_RaftServer) error { return s.t.Raft(stream) }

func (s *raftService) BatchRaft(stream tikvpb.Tikv_BatchRaftServer) error {
	return s.t.BatchRaft(stream)
}

func (s *raftService) Snapshot(stream tikvpb.Tikv_SnapshotServer) error { return s.t.Snapshot(stream) }
