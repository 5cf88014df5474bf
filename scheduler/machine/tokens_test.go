package machine

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/scheduler/api"
)

func TestTokensAreSavedAndExpire(t *testing.T) {
	d, m := unused(t)
	at, q := now(), api.NewToken{Name: "shop", Hash: api.TokenHash("secret"), Lifetime: 60}
	token, s, err := m.CreateToken(q, at)
	d.save(t, s, err)
	m = d.load(t, at)
	require.Equal(t, []api.Token{token}, m.Tokens(at))
	again, s, err := m.CreateToken(q, at)
	require.NoError(t, err)
	require.Nil(t, s, "a repeated request saves nothing")
	require.Equal(t, token, again)
	later := at
	later.Wall = at.Wall.Add(time.Minute)
	require.Empty(t, m.Tokens(later))

	for want, wrong := range map[string]api.NewToken{
		"another token": {Name: "ann", Hash: q.Hash}, "SHA-256": {Name: "ann", Hash: "secret"}, "cannot be the name": {Hash: q.Hash},
	} {
		_, _, err = m.CreateToken(wrong, at)
		require.ErrorContains(t, err, want)
	}
	_, s, err = m.RevokeToken(token.ID, at)
	d.save(t, s, err)
	require.Empty(t, d.load(t, at).Tokens(at))
	_, _, err = m.RevokeToken(token.ID, at)
	require.ErrorContains(t, err, "there is no token")
	m.finished = feature.Safeguards.Level - 1
	_, _, err = m.CreateToken(q, at)
	require.ErrorContains(t, err, "finished upgrade")
}
