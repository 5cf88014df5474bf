package audit

import (
	"encoding/json"
	"net"
	"strings"
	"time"

	"github.com/shoal-kv/shoal/rpc"
)

// Outcome is the result of a request.
type Outcome string

// The outcomes.
const (
	// Unknown is the outcome of a change that still runs, or whose process has ended within it.
	Unknown  Outcome = "unknown"
	Applied  Outcome = "applied"
	Rejected Outcome = "rejected"
	// Failed means that the caller got an error, and a part of the change may have been made.
	Failed Outcome = "failed"
	// Requested is the outcome of a routine request. Its record stands for all like it in the next minute.
	Requested Outcome = "requested"
	// Refused means that the caller lacks a right or a valid certificate. In the mode audit, it is Served.
	Refused Outcome = "refused"
	Served  Outcome = "served"
)

// Record is one line of a trail.
type Record struct {
	// Time is the beginning of a change, or the time of the last refusal.
	Time time.Time `json:"time"`
	ID   string    `json:"id"`
	// Caller is the name in the sender's certificate, and Key the fingerprint of its public key.
	Caller string `json:"caller,omitempty"`
	Key    string `json:"key,omitempty"`
	// Address is the sender's, and Via that of the member that has forwarded the request.
	Address string `json:"address,omitempty"`
	Via     string `json:"via,omitempty"`
	// Action is a route or a method, or what a refused caller may not do. It is never a client's text.
	Action string `json:"action"`
	// Object is the path of an HTTP request, or a range of keys.
	Object string `json:"object,omitempty"`
	// Old has the parts of the state that the change has replaced, and New is the request. Both are JSON, which
	// may be cut off.
	Old string `json:"old,omitempty"`
	New string `json:"new,omitempty"`
	// Applied has the parts of the state that the change has added or set, in the form of Old.
	Applied string  `json:"applied,omitempty"`
	Outcome Outcome `json:"outcome"`
	// Reason is the error that the caller got.
	Reason string `json:"reason,omitempty"`
	// Count is the number of refusals since the previous record like this one.
	Count uint64 `json:"count,omitempty"`
}

func recordOf(from rpc.Origin, action string) Record {
	r := Record{Caller: shortened(from.Name), Address: shortened(from.Address), Via: from.Via, Action: action}
	if len(from.Keys) > 0 {
		r.Key = shortened(from.Keys[0])
	}
	return r
}

// line returns the record as it is written.
func (r Record) line() []byte {
	r.Action, r.Reason = shortened(r.Action), shortened(r.Reason)
	for _, field := range []*string{&r.Object, &r.Old, &r.New, &r.Applied} {
		*field = cut(*field, maxCompound)
	}
	line, err := json.Marshal(r)
	if err != nil {
		panic(err) // only strings, a number and the present time, which always encode
	}
	return append(line, '\n')
}

// maxField limits the bytes of each text in a record. maxCompound limits a field that consists of several
// texts, such as JSON. With a single limit, one long text would displace all that follow it.
const maxField, maxCompound = 256, 4096

func shortened(text string) string { return cut(text, maxField) }

// cut limits a text's bytes. If it ends within a marked key, the key keeps its closing marker.
func cut(text string, limit int) string {
	const more, moreOfKey = "…", "…›"
	if text = strings.ToValidUTF8(text, "?"); len(text) <= limit {
		return text
	}
	kept := strings.ToValidUTF8(text[:limit-len(more)], "")
	if !endsInKey(kept) {
		return kept + more
	}
	if kept = strings.ToValidUTF8(text[:limit-len(moreOfKey)], ""); endsInKey(kept) {
		return kept + moreOfKey
	}
	return kept + more
}

func endsInKey(text string) bool {
	return strings.LastIndex(text, "‹") > strings.LastIndex(text, "›")
}

func hostOf(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return address
}
