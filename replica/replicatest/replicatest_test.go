package replicatest_test

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/shoal-kv/shoal/replica"
	"github.com/shoal-kv/shoal/replica/replicatest"
)

// counts is a correct state machine: it counts each word.
type counts struct{ Words map[string]int }

func (c *counts) Apply(e replica.Entry) []byte {
	if c.Words == nil {
		c.Words = make(map[string]int)
	}
	c.Words[string(e.Command)]++
	return strconv.AppendInt(nil, int64(c.Words[string(e.Command)]), 10)
}

func word(r *rand.Rand) []byte { return strconv.AppendInt(nil, r.Int64N(8), 10) }

func TestCounts(t *testing.T) {
	machines := make(map[replica.StateMachine]*counts)
	replicatest.Run(t, replicatest.Test{
		New: func() replica.StateMachine {
			c := new(counts)
			m := replica.JSON(c)
			machines[m] = c
			return m
		},
		Command: word,
		Query:   func(m replica.StateMachine, r *rand.Rand) any { return machines[m].Words[string(word(r))] },
		Check: func(m replica.StateMachine) error {
			for w, n := range machines[m].Words {
				if n < 1 {
					return fmt.Errorf("%s was counted %d times", w, n)
				}
			}
			return nil
		},
		Seeds: 5,
	})
}

// clocked has a clock in Apply.
type clocked struct{ counts }

func (c *clocked) Apply(e replica.Entry) []byte {
	return append(c.counts.Apply(e), time.Now().String()...)
}

// ordered returns the words in the order of the map.
type ordered struct{ counts }

func (o *ordered) Apply(e replica.Entry) (all []byte) {
	o.counts.Apply(e)
	for w := range o.Words {
		all = append(all, w...)
	}
	return all
}

// shared writes its map while Apply changes it.
type shared struct{ counts }

func (s *shared) Snapshot() (func(io.Writer) error, error) {
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(s.Words) }, nil
}

func (s *shared) Restore(r io.Reader) error {
	s.Words = nil
	return json.NewDecoder(r).Decode(&s.Words)
}

// forgetful keeps the words that a snapshot lacks.
type forgetful struct{ shared }

func (f *forgetful) Snapshot() (func(io.Writer) error, error) {
	words := maps.Clone(f.Words)
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(words) }, nil
}

func (f *forgetful) Restore(r io.Reader) error { return json.NewDecoder(r).Decode(&f.Words) }

var wrong = map[string]struct {
	machine func() replica.StateMachine
	kind    string
}{
	"clock": {func() replica.StateMachine { return replica.JSON(new(clocked)) }, "Apply depends on a clock"},
	"map": {
		func() replica.StateMachine { return replica.JSON(new(ordered)) },
		"Apply depends on random numbers, or on the order of a map",
	},
	"snapshot": {func() replica.StateMachine { return new(shared) }, "The snapshot shares memory with the state"},
	"restore":  {func() replica.StateMachine { return new(forgetful) }, "Restore keeps a part of the former state"},
}
