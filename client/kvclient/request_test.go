package kvclient

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/form"
)

func TestALockNeedsAValue(t *testing.T) {
	key := []byte("leader")
	r := &Request{Checks: []Check{{Key: key, Condition: Absent}}, Ops: []Op{{Kind: Put, Key: key, Lease: 1}}, Locking: Try}
	require.ErrorContains(t, r.Validate(false), "the value of a lock is empty")
	r.Ops[0].Value = []byte("ann")
	require.NoError(t, r.Validate(false))
}

func TestAFailedCheckShowsAnEmptyValue(t *testing.T) {
	checks := []Check{{Key: []byte("empty"), Condition: Absent}, {Key: []byte("absent"), Condition: Exists}}
	r := &Request{Checks: checks, ShowValues: form.Text}
	refusal := r.check(map[string]Row{"empty": {Value: []byte{}, Version: "7"}})
	text, err := json.Marshal(AsError(refusal).Failed)
	require.NoError(t, err)
	require.JSONEq(t, `[{"index":0,"version":"7","value":"","encoding":"text"},{"index":1,"version":null}]`, string(text))
}
