package entry

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// The previous release applies the kinds 1 to 11. A later kind stays in logs, where that release would find
// it, so it must wait until the upgrade is finished.
func TestKindsAreThoseOfThePreviousRelease(t *testing.T) {
	require.EqualValues(t, 1, Version,
		"an earlier build cannot read another version: it needs a closing feature, as a new kind does")
	for n := range 256 {
		require.Equal(t, n >= 1 && n <= 11, Kind(n).name() != "",
			"%s: keep a released kind; give a new one a closing feature, and propose it only when Feature.On", Kind(n))
	}
}

func TestUnknownKindIsNamed(t *testing.T) {
	err := Decode(Encode(Part{Kind: 200}), func(Part) error { return nil })
	require.ErrorIs(t, err, ErrUnknown)
	require.ErrorContains(t, err, "part of kind 200")
}
