package entry

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/feature"
)

// Every kind names its level. Release 0.1.0 applies the kinds 1 to 10. Later kinds stay in logs, where that
// release would find them, so they must wait until the upgrade is finished.
func TestKindsNameTheirLevel(t *testing.T) {
	require.EqualValues(t, 1, Version,
		"an earlier build cannot read another version: it needs a closing feature, as a new kind does")
	for n := range 256 {
		kind := Kind(n)
		needs, known := kind.Needs()
		switch {
		case n >= 1 && n <= 10:
			require.True(t, known, "%s was released with 0.1.0 and must stay", kind)
			require.Equal(t, feature.Released, needs, kind)
		case known:
			require.NotZero(t, needs.Level, "%s is new: name its feature in proto/feature, and propose it only when Feature.On",
				kind)
			require.True(t, needs.Closing, "%s stays in logs: its feature must be closing", kind)
		}
	}
}

func TestUnknownKindIsNamed(t *testing.T) {
	err := Decode(Encode(Part{Kind: 200}), func(Part) error { return nil })
	require.ErrorIs(t, err, ErrUnknown)
	require.ErrorContains(t, err, "part of kind 200")
}
