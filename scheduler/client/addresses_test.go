package client

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAddressesFollowTheMembers(t *testing.T) {
	a := NewAddresses([]string{"http://a:1"})
	a.Pin(7)
	a.Learn(7, []string{"http://b:1", "http://c:1"}, true)
	a.Failed("a:1")
	a.Learn(8, []string{"x:1"}, true)
	a.Learn(7, []string{"b:1"}, false)
	require.Equal(t, []string{"b:1", "c:1", "a:1"}, a.All())
	a.Learn(7, []string{"c:1", "d:1"}, true)
	require.Equal(t, []string{"c:1", "a:1", "d:1"}, a.All())
}
