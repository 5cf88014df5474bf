package replica_test

import (
	"encoding/json"
	"io"
	"math/big"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/replica"
)

type holder[T any] struct{ V T }

func (*holder[T]) Apply(replica.Entry) []byte { return nil }

func snapshotOf[T any](v T) error {
	write, err := replica.JSON(&holder[T]{v}).Snapshot()
	if err != nil {
		return err
	}
	return write(io.Discard)
}

func TestJSONNamesWhatItWouldLose(t *testing.T) {
	type hidden struct{ n int }
	type stamped struct {
		time.Time
		N int
	}
	type left struct{ N int }
	type right struct{ N int }
	type both struct {
		left
		right
	}
	for want, err := range map[string]error{
		".V.n: export it":                    snapshotOf(hidden{1}),
		`.V["k"][1].n: export it`:            snapshotOf(map[string][]*hidden{"k": {nil, {1}}}),
		".V: it comes back with another":     snapshotOf("id\xff"),
		`.V["\xff"]: its key`:                snapshotOf(map[string]bool{"\xff": true}),
		".V: its int comes back as float64":  snapshotOf[any](1),
		".V.N: it comes back":                snapshotOf(stamped{time.Now(), 1}),
		".V.left.N: it comes back":           snapshotOf(both{left{1}, right{2}}),
		".V[0]: it comes back":               snapshotOf([]json.RawMessage{[]byte(`{"a": 1}`)}),
		"cannot unmarshal object into":       snapshotOf[error](&net.AddrError{}),
		"unsupported type: map[bool]float64": snapshotOf(map[bool]float64{true: 1}),
	} {
		require.ErrorContains(t, err, want)
	}
}

func TestJSONAcceptsWhatItRestores(t *testing.T) {
	type inner struct{ N int }
	type state struct {
		inner
		mu     sync.Mutex
		unused int
		Cache  map[string]int `json:"-"`
		Empty  []int          `json:",omitempty"`
		At     time.Time
		Times  map[int]time.Time
		Large  *big.Int
		IP     net.IP
		Bytes  []byte
		Any    any
	}
	s := &state{
		inner: inner{1}, unused: 0, Cache: map[string]int{"a": 1}, Empty: []int{}, At: time.Now(),
		Times: map[int]time.Time{1: time.Now()}, Large: big.NewInt(7), IP: net.IP{10, 0, 0, 1}, Bytes: []byte{0xff},
		Any: map[string]any{"a": []any{1.5, "<b>", nil}},
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	require.NoError(t, snapshotOf(s))
}
