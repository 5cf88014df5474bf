package replica_test

import (
	"encoding/json"
	"io"
	"math/big"
	"net"
	"strings"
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
		".V.n: export it":                   snapshotOf(hidden{1}),
		`.V["k"][1].n: export it`:           snapshotOf(map[string][]*hidden{"k": {nil, {1}}}),
		".V: it comes back with another":    snapshotOf("id\xff"),
		`.V["\xff"]: its key`:               snapshotOf(map[string]bool{"\xff": true}),
		".V: its int comes back as float64": snapshotOf[any](1),
		".V.N: it comes back":               snapshotOf(stamped{time.Now(), 1}),
		".V.left.N: it comes back":          snapshotOf(both{left{1}, right{2}}),
		".V[0]: it comes back":              snapshotOf([]json.RawMessage{[]byte(`{"a": 1}`)}),
		"cannot unmarshal object into":      snapshotOf[error](&net.AddrError{}),
		"member name must be a string":      snapshotOf(map[bool]float64{true: 1}),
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

func canonicalOf[T any](v T) (string, error) {
	write, err := replica.JSON(&holder[T]{v}).(replica.ComparableMachine).CanonicalSnapshot()
	var text strings.Builder
	if err == nil {
		err = write(&text)
	}
	return text.String(), err
}

func TestJSONIsCanonical(t *testing.T) {
	type state struct {
		N     int
		Names []string
		Set   map[string]bool
		At    time.Time
		Next  *uint
		Any   any
		IP    net.IP
		Pair  [2][]int
		Cache int `json:"-"`
	}
	of := func(s state) string {
		text, err := canonicalOf(s)
		require.NoError(t, err)
		return text
	}
	// Hosts of different releases compare this text.
	require.Equal(t, "1:V55:1:N2:-73:Set19:1:a4:true1:b0:1:c0:5:Names11:1:01:x1:10:",
		of(state{N: -7, Names: []string{"x", ""}, Set: map[string]bool{"c": false, "a": true, "b": false}}))

	at, east := time.Unix(1e9, 1), time.FixedZone("", 3600)
	require.Equal(t, of(state{At: at.UTC()}), of(state{At: at.In(east)}))
	require.Equal(t, of(state{}), of(state{Names: []string{}, Set: map[string]bool{}, Cache: 1, At: time.Time{}.In(east)}))
	require.Equal(t, of(state{}), of(state{Pair: [2][]int{{}, nil}}))

	seen := make(map[string]bool)
	for _, s := range []state{
		{},
		{N: 1},
		{Names: []string{""}},
		{Names: []string{"a", "b"}},
		{Names: []string{"b", "a"}},
		{Names: []string{"ab"}},
		{Set: map[string]bool{"": false}},
		{Set: map[string]bool{"": true}},
		{At: at},
		{At: at.Add(1)},
		{Next: new(uint)},
		{Next: new(uint(1))},
		{Any: "1"},
		{Any: 1.0},
		{Any: 1.5},
		{IP: net.IPv6loopback},
		{Pair: [2][]int{{1}, nil}},
		{Pair: [2][]int{nil, {1}}},
	} {
		require.False(t, seen[of(s)], "%+v", s)
		seen[of(s)] = true
	}

	_, err := canonicalOf(big.NewInt(1))
	require.ErrorContains(t, err, "cannot compare a big.Int")
	_, err = canonicalOf(struct{ n int }{1})
	require.ErrorContains(t, err, ".V.n: export it")
}
