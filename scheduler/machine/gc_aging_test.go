package machine

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/internal/timestamp"
)

// Each term lasts four minutes. The timestamps jump by a day between the first two, and no term can know
// that.
func TestShortTermsCollectButKeepTheLifeTime(t *testing.T) {
	const lifeTime, termLasts = 10 * time.Minute, 4 * time.Minute
	d, _ := transactional(t)
	clock := func(after time.Duration) Now {
		at := later(after)
		if after >= termLasts {
			at.Timestamp += timestamp.Span(24 * time.Hour)
		}
		return at
	}
	config := cfg
	config.GC = GCConfig{Enable: true, LifeTime: lifeTime}
	var m *Term
	for after := time.Duration(0); after < 2*time.Hour; after += 10 * time.Second {
		at := clock(after)
		if after%termLasts == 0 {
			m = d.loadWith(t, config, at)
		}
		s, err := m.AdvanceGC(at)
		d.save(t, s, err)
		require.LessOrEqual(t, m.TxnSafePoint(), clock(after-lifeTime).Timestamp, after)
		if after > time.Hour {
			require.Greater(t, m.TxnSafePoint(), clock(after-time.Hour).Timestamp, after)
		}
	}
}
