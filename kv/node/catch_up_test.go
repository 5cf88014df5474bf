package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/registration"
)

func TestCatchingUpNeedsBothProofs(t *testing.T) {
	require.NotEmpty(t, new(catchUp).missing())
	require.Contains(t, missingOf(nil, nil), "no scheduler")
	require.Contains(t, missingOf(&registration.CatchUp{}, []uint64{7}), "region 7")
	require.Equal(t, "a replica", missingOf(&registration.CatchUp{Missing: "a replica"}, nil))
	require.Empty(t, missingOf(&registration.CatchUp{}, nil))
}
