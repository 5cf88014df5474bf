package server

import (
	"reflect"
	"testing"

	"github.com/pingcap/kvproto/pkg/tikvpb"

	"github.com/shoal-kv/shoal/test/testkit/wirefields"
)

// The server handles every field of the requests that it serves.
func TestRequestFields(t *testing.T) {
	wirefields.Check(t, reflect.TypeFor[tikvpb.TikvServer](), &Server{}, "testdata/fields.txt")
}
