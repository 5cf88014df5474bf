package server_test

import (
	"reflect"
	"testing"

	"github.com/pingcap/kvproto/pkg/pdpb"

	"github.com/shoal-kv/shoal/scheduler/server"
	"github.com/shoal-kv/shoal/test/testkit/wirefields"
)

// The server considers every field of the requests that it serves.
func TestRequestFields(t *testing.T) {
	wirefields.Check(t, reflect.TypeFor[pdpb.PDServer](), server.Service(), "testdata/fields.txt")
}
