package machine

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
)

func TestTokensAreSavedAndExpire(t *testing.T) {
	d, m := unused(t)
	at, q := now(), api.NewToken{Name: "shop", Hash: api.TokenHash("secret"), Lifetime: 60}
	token, s, err := m.CreateToken(q, KeyUser{}, at)
	d.save(t, s, err)
	m = d.load(t, at)
	require.Equal(t, []api.Token{token}, m.Tokens(at))
	again, s, err := m.CreateToken(q, KeyUser{}, at)
	require.NoError(t, err)
	require.Nil(t, s, "a repeated request saves nothing")
	require.Equal(t, token, again)
	later := at
	later.Wall = at.Wall.Add(time.Minute)
	require.Empty(t, m.Tokens(later))

	for want, wrong := range map[string]api.NewToken{
		"another token": {Name: "ann", Hash: q.Hash}, "SHA-256": {Name: "ann", Hash: "secret"}, "cannot be the name": {Hash: q.Hash},
	} {
		_, _, err = m.CreateToken(wrong, KeyUser{}, at)
		require.ErrorContains(t, err, want)
	}
	_, s, err = m.RevokeToken(token.ID, at)
	d.save(t, s, err)
	require.Empty(t, d.load(t, at).Tokens(at))
	_, _, err = m.RevokeToken(token.ID, at)
	require.ErrorContains(t, err, "there is no token")
}

func TestTokensEndWithTheKeyOfTheirMaker(t *testing.T) {
	d, m := unused(t)
	ann, bob, authority := strings.Repeat("a", 64), strings.Repeat("b", 64), strings.Repeat("c", 64)
	create := func(maker string, keys ...string) (*Save, error) {
		_, s, err := m.CreateToken(api.NewToken{Name: "ann", Hash: api.TokenHash(maker)}, KeyUser{maker, keys}, now())
		return s, err
	}
	save := func(s *Save, err error) { d.save(t, s, err) }
	makersAfter := func(q api.KeyRevocation) (makers []string) {
		q.Force = true
		save(m.RevokeKey(q, nil, now()))
		require.Equal(t, m.Tokens(now()), d.load(t, now()).Tokens(now()))
		for _, k := range m.Tokens(now()) {
			makers = append(makers, k.Maker)
		}
		return makers
	}
	save(create("ann", ann, authority))
	save(create("bob", bob, authority))
	save(create(""))
	require.Equal(t, []string{"ann", ""}, makersAfter(api.KeyRevocation{Fingerprint: bob}))
	_, err := create("bob", bob, authority)
	require.ErrorContains(t, err, "is revoked")
	require.Equal(t, []string{"ann", ""}, makersAfter(api.KeyRevocation{Fingerprint: bob, Undo: true}))
	require.Equal(t, []string{""}, makersAfter(api.KeyRevocation{Fingerprint: authority}))
}

// A clock that is ahead hides tokens, but no change of other tokens deletes them meanwhile.
func TestTokensSurviveAClockThatIsAhead(t *testing.T) {
	d, m := unused(t)
	token, s, err := m.CreateToken(api.NewToken{Name: "shop", Hash: api.TokenHash("1"), Lifetime: 60}, KeyUser{}, now())
	d.save(t, s, err)
	ahead := now()
	ahead.Wall = ahead.Wall.Add(time.Hour)
	other, s, err := m.CreateToken(api.NewToken{Name: "bank", Hash: api.TokenHash("2")}, KeyUser{}, ahead)
	d.save(t, s, err)
	_, s, err = m.RevokeToken(other.ID, ahead)
	d.save(t, s, err)
	require.Equal(t, []api.Token{token}, d.load(t, now()).Tokens(now()))
}
