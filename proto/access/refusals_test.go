package access_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/registration"
)

// The list of refusals is short whatever clients send, says what it omits, and always has a client that uses
// the members' certificate.
func TestRefusalsAreBounded(t *testing.T) {
	var r access.Refusals
	now := time.Unix(1000, 0)
	note := func(certificate, may string, asMember bool) {
		r.Note(&access.DeniedError{Certificate: certificate, May: may}, asMember, now)
	}
	find := func(certificate string) access.Refusal {
		list := r.Recent(now)
		at := slices.IndexFunc(list, func(of access.Refusal) bool { return of.Certificate == certificate })
		require.GreaterOrEqual(t, at, 0, certificate)
		return list[at]
	}
	for i := range 1000 {
		note("guest", fmt.Sprint(i, strings.Repeat("a", 10_000)), false)
	}
	require.Len(t, r.Recent(now), 11, "one certificate does not fill the list")
	require.Less(t, len(find("guest").May), 200)
	for i := range 55 {
		note(fmt.Sprint("app", i), "read", false)
	}
	require.EqualValues(t, 55-39, find("(others)").Count)
	require.Contains(t, find("(others)").May, "not shown")
	note("store", "be a client", true)
	require.True(t, find("store").AsMember)
	now = now.Add(time.Minute)
	note("app54", "read", false)
	require.EqualValues(t, 1, find("app54").Count, "it replaces one that has stopped")
}

// A store's description omits what would make its heartbeat fail, and keeps the rest.
func TestALargeDescriptionIsShortened(t *testing.T) {
	member := access.Refusal{Certificate: "store", AsMember: true}
	self := registration.Store{Level: 3, Refusals: []access.Refusal{{May: strings.Repeat("a", 1<<20)}, member}}
	got, err := registration.Decode[registration.Store]([]string{self.Header()})
	require.NoError(t, err)
	require.Equal(t, registration.Store{Level: 3, Refusals: []access.Refusal{member}}, got)
}

func TestAReplacedRefusalIsStillCounted(t *testing.T) {
	var r access.Refusals
	now := time.Unix(1000, 0)
	for i := range 55 {
		now = now.Add(2 * time.Second)
		r.Note(&access.DeniedError{Certificate: fmt.Sprint("app", i), May: "read"}, false, now)
	}
	first := r.Recent(now)[0]
	require.Equal(t, "(others)", first.Certificate)
	require.EqualValues(t, 5, first.Count)
}
