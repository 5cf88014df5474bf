//go:build e2e

package ctl

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/shoaltest"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// The client for raw keys names refusals, too: here the only store that runs has no leader for the region.
func TestARawWriteNamesTheRefusal(t *testing.T) {
	c := shoaltest.Start(t, shoaltest.Stores(3))
	t.Setenv(endpointsVariable, c.PD())
	ctl(t, "kv", "put", "k", "v", "--txn=false")
	c.StopStore(1)
	c.StopStore(2)
	_, err := runWith("", "kv", "put", "k", "w", "--timeout", "4s") // the store may still lead when it takes this
	require.Regexp(t, "the write may have happened or not|not leader.*nothing was written", err)
	for _, command := range []string{"kv get k", "kv put k w"} {
		timesOut(t, "", command, "the stores have refused this for TIMEOUT; the last reason: region ")
	}
}

// A repetition could overwrite what another client has written since the first copy.
func TestARawWriteWithoutAnAnswerIsNotRepeated(t *testing.T) {
	tap := process.NewTap(t, "doomed")
	c := process.Setup{Schedulers: 1, Stores: 1, Tap: tap}.Start(t, process.Binary(t))
	t.Setenv(endpointsVariable, c.PD())
	ctl(t, "kv", "put", "k", "v", "--txn=false")
	for _, line := range []string{"kv put k doomed", "kv import - --format csv", "kv del doomed"} {
		tap.LoseAnswerToText()
		_, err := runWith("key,value\nk,doomed\n", strings.Fields(line)...)
		require.ErrorContains(t, err, "the store's answer was lost", line)
	}
	tap.LoseAnswerToTextAfter(1) // the scan that counts the keys
	_, err := runWith("", "kv", "del", "--prefix", "doomed")
	require.Regexp(t, "some of the keys may be deleted.*the store's answer was lost", err)
}
