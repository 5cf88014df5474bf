package txn

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/kv/request"
)

func TestAWaitForALatchNamesTheSharedKey(t *testing.T) {
	d, x := newKVData(t), request.NewExecutor(1<<10, 8)
	holder := newTask(d.rules, prewriteOf(10, put("m", "1")))
	waiter := newTask(d.rules, prewriteOf(11, put("c", "1"), put("m", "2"), put("p", "1")))
	require.Equal(t, request.Read, x.Start(holder))
	require.Equal(t, request.Wait, x.Start(waiter))
	require.Nil(t, holder.AwaitedKey())
	require.Equal(t, b("m"), waiter.AwaitedKey())
}
