package machine

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// tokensKey holds the bearer tokens of the HTTP gateways. They are not in the table of grants, because the
// stores do not need them.
const tokensKey = "raft/tokens"

const maxTokens = 1000 // each gateway reads all of them every few seconds

// Tokens returns the tokens that have not expired, the oldest first.
func (t *Term) Tokens(at Now) []api.Token {
	return slices.DeleteFunc(append([]api.Token{}, t.tokens...), func(k api.Token) bool { return k.Expired(at.Wall) })
}

// CreateToken saves a token. It may be repeated.
func (t *Term) CreateToken(q api.NewToken, maker KeyUser, at Now) (api.Token, *Save, error) {
	if hash, err := hex.DecodeString(q.Hash); err != nil || len(hash) != sha256.Size || q.Hash != strings.ToLower(q.Hash) {
		return api.Token{}, nil, errors.New("the hash must be the SHA-256 of the secret, as 64 small hexadecimal digits")
	}
	if err := (&access.Grant{Certificate: q.Name, Right: access.Read}).Validate(); err != nil {
		return api.Token{}, nil, err
	}
	token := api.Token{ID: q.Hash[:api.TokenIDLen], Hash: q.Hash, Name: q.Name, Created: at.Wall.Unix()}
	token.Maker, token.MakerKeys = maker.Name, maker.Keys
	if q.Lifetime > 0 {
		token.Expires = token.Created + int64(q.Lifetime)
	}
	tokens := t.Tokens(at)
	switch i := slices.IndexFunc(tokens, func(k api.Token) bool { return k.ID == token.ID }); {
	case slices.ContainsFunc(maker.Keys, func(key string) bool { return slices.Contains(t.access.RevokedKeys, key) }):
		// A connection outlasts the revocation of its key by a moment.
		return token, nil, errors.New("the key of this certificate, or that of its authority, is revoked")
	case i >= 0 && tokens[i].Hash == q.Hash && tokens[i].Name == q.Name:
		return tokens[i], nil, nil
	case i >= 0:
		return token, nil, errors.Errorf("there is another token %s: choose another secret", token.ID)
	case len(tokens) >= maxTokens:
		return token, nil, errors.Errorf("the cluster has %d tokens, and cannot have more: revoke some", maxTokens)
	}
	// Expired tokens are deleted only to make room, because the clock may be ahead.
	kept := slices.DeleteFunc(slices.Clone(t.tokens), func(k api.Token) bool { return k.ID == token.ID })
	if len(kept) >= maxTokens {
		kept = tokens
	}
	return token, t.saveTokens(append(kept, token)), nil
}

// RevokeToken removes a token, and returns it.
func (t *Term) RevokeToken(id string, at Now) (api.Token, *Save, error) {
	tokens := t.Tokens(at)
	i := slices.IndexFunc(tokens, func(k api.Token) bool { return k.ID == id })
	if i < 0 {
		return api.Token{}, nil, errors.New("there is no token with this ID: `shoal ctl access token list` shows all")
	}
	kept := slices.DeleteFunc(slices.Clone(t.tokens), func(k api.Token) bool { return k.ID == id })
	return tokens[i], t.saveTokens(kept), nil
}

// TokensOf divides the tokens into the valid ones that end with a key, and those of other keys, which may
// have expired.
func (t *Term) TokensOf(key string, at Now) (made, others []api.Token) {
	for _, k := range t.tokens {
		if !slices.Contains(k.MakerKeys, key) {
			others = append(others, k)
		} else if !k.Expired(at.Wall) {
			made = append(made, k)
		}
	}
	return made, others
}

func (t *Term) saveTokens(next []api.Token) *Save {
	return &Save{Ops: []Op{{tokensKey, mustJSON(&next)}}, take: func(time.Time) { t.tokens = next }}
}
