package atomicpb

import (
	"github.com/pingcap/errors"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shoal-kv/shoal/proto/fields"
)

// QueueName is the CoprName of a QueueRequest.
const QueueName = "shoal.queue"

// QueueRequest asks the leader of a key whether a waiter has the turn to write the key. The request
// changes no data. kv/request/key_queue.go describes the queue.
type QueueRequest struct {
	Key []byte
	// Ticket identifies the waiter, and is not 0. The least ticket has the next turn.
	Ticket uint64
	Action QueueAction
	// ForUpdate is set if the waiter is going to read and then write the key. Otherwise the key is a user's
	// lock, which must be absent. Each kind has its own queue.
	ForUpdate bool
}

// QueueAction is what a waiter requests. The numbers are on the wire.
type QueueAction uint8

// The actions.
const (
	// Ask is answered at once.
	Ask QueueAction = iota
	// Wait is answered when the waiter has the turn, or after the store's timeout.
	Wait
	// Leave ends the waiter's Wait, and passes its turn on.
	Leave
)

// QueueAnswer is the answer to a QueueRequest. The numbers are on the wire.
type QueueAnswer uint8

// The answers.
const (
	// NotQueued means that the store has no room for the waiter, which must poll.
	NotQueued QueueAnswer = iota
	// NotYet means that the lock exists, or that another waiter has the turn.
	NotYet
	// Turn means that no other waiter has the turn, and that a lock is absent or is being deleted.
	Turn
)

// The fields of a QueueRequest.
const (
	queueKeyField protowire.Number = iota + 1
	ticketField
	actionField
	forUpdateField
)

// Encode returns the Data of a RawCoprocessorRequest.
func (r *QueueRequest) Encode() []byte {
	b := appendBytes(make([]byte, 0, len(r.Key)+16), queueKeyField, r.Key)
	b = appendNumber(b, ticketField, r.Ticket)
	b = appendNumber(b, forUpdateField, protowire.EncodeBool(r.ForUpdate))
	return appendNumber(b, actionField, uint64(r.Action))
}

// Decode sets a zero QueueRequest, whose key then refers to data.
func (r *QueueRequest) Decode(data []byte) error {
	return fields.Each(data, func(num protowire.Number, _ protowire.Type, field []byte, n uint64) error {
		switch {
		case num == queueKeyField:
			r.Key = field[:len(field):len(field)]
		case num == ticketField:
			r.Ticket = n
		case num == forUpdateField:
			r.ForUpdate = n != 0
		case num == actionField && n <= uint64(Leave):
			r.Action = QueueAction(n)
		default:
			return errors.Errorf("its field %d is unknown, or has an unknown value", num)
		}
		return nil
	})
}

// Encode returns the Data of a RawCoprocessorResponse.
func (a QueueAnswer) Encode() []byte { return []byte{byte(a)} }

// DecodeQueueAnswer returns NotQueued for an answer that it does not know.
func DecodeQueueAnswer(data []byte) QueueAnswer {
	if len(data) != 1 || QueueAnswer(data[0]) > Turn {
		return NotQueued
	}
	return QueueAnswer(data[0])
}
