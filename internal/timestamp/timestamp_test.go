package timestamp

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLayout(t *testing.T) {
	const ts = 471448219031961601
	require.EqualValues(t, 1798432232, Time(ts).Unix())
	require.EqualValues(t, uint64(ts), Compose(Physical(ts), Logical(ts)))
	require.Equal(t, Time(ts).Add(time.Hour), Time(ts+Span(time.Hour)))
	require.Zero(t, Span(-time.Hour))
}
