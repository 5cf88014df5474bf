package raftkv

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

func TestTablesOfOneKeyspaceLeaveRoomForOthers(t *testing.T) {
	waiting := []engine.TableInfo{{Name: "shop", Size: maxWaitingTables + 1}}
	inShop := func(string) keyspace.Space { return 1 }
	require.False(t, hasTableRoom(waiting, 1, inShop))
	require.True(t, hasTableRoom(waiting, 2, inShop))
	require.False(t, hasTableRoom(append(waiting, waiting...), 2, inShop))
}
