package rpc

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
)

// MaxFields limits the fields of a client's request, such as its keys, pairs or ranges. An empty one takes
// two bytes in a message and about a hundred in memory, so the limit of a message's size is not enough.
const MaxFields = 500_000

// CountFields returns the number of fields of an encoded message, without those of nested messages. It stops
// at the first invalid one, which is for the decoder to report.
func CountFields(b []byte) (n int) {
	for ; len(b) > 0; n++ {
		_, _, size := protowire.ConsumeField(b)
		if size < 0 {
			break
		}
		b = b[size:]
	}
	return n
}

// FieldsError rejects a request with more than MaxFields.
type FieldsError struct{ Fields int }

func (e *FieldsError) Error() string {
	return fmt.Sprintf("the request has %d keys and other fields, and the limit is %d: divide it", e.Fields, MaxFields)
}

// checkFields returns an error for a request with too many fields. It reads only messages that are long
// enough for that.
func checkFields(b []byte) error {
	if len(b) > 2*MaxFields {
		if n := CountFields(b); n > MaxFields {
			return &FieldsError{n}
		}
	}
	return nil
}
