package errcode

import (
	"errors"
	"regexp"
	"time"
)

// texts recognize the errors of stores that send no codes. A text may be quoted within another one.
var texts = []struct {
	code Code
	text *regexp.Regexp
}{
	{NotInteger, regexp.MustCompile(`^the value of key .* is no decimal integer`)},
	{Overflow, regexp.MustCompile(`^the value of key .* exceeds 64 bits$`)},
	{TooLarge, regexp.MustCompile(`max [a-z ]+ exceeded, size: |is too large: the limit is `)},
	{Full, regexp.MustCompile(`keyspace \\?"[^"]*" is full: `)},
	{Throttled, regexp.MustCompile(`keyspace \\?"[^"]*" is above its limit of `)},
	{TooOld, regexp.MustCompile(`GC life time is shorter than transaction duration|began before the standby was promoted`)},
	{KeyMode, regexp.MustCompile(`Key mode mismatched with the request mode|cannot be used outside of a keyspace`)},
	{NoKeyspace, regexp.MustCompile(`keyspace does not exist`)},
	{Denied, regexp.MustCompile(`permission denied: (a certificate |certificate |\S+ is for the stores |\\?")`)},
	{Disabled, regexp.MustCompile(`keyspace \\?"[^"]*" is disabled|the cluster's fence rejects `)},
	{OtherData, regexp.MustCompile(`Api version in request does not match|a cluster holds one kind|` +
		`does not serve transactions|ttl is not enabled`)},
	{OldStore, regexp.MustCompile(`^this request is not supported by this server$`)},
}

// OfText returns the code for the text of a store's or a scheduler's error. It is also for the errors of
// TiKV's client, which drops the codes.
func OfText(text string) Code {
	for _, known := range texts {
		if known.text.MatchString(text) {
			return known.code
		}
	}
	return Unavailable
}

// OfAny is Of for an error that may come from TiKV's client or from a scheduler, and then has only a text.
func OfAny(err error) Code {
	if coded, ok := errors.AsType[Coder](err); ok {
		return coded.ErrorCode()
	}
	if err == nil {
		return Unavailable
	}
	return OfText(err.Error())
}

var noTTL = regexp.MustCompile(`^(ttl is not (supported|enabled)|get ttl on non-ttl store)`)

// LacksTTL reports whether a text is the answer of a store without TTLs for raw keys, in any release.
func LacksTTL(text string) bool { return noTTL.MatchString(text) }

var debt = regexp.MustCompile(`is above its limit of .*? for another (\w+)`)

// Debt returns how long a keyspace stays Throttled, by the text of a final refusal. A temporary refusal names
// no time, and the result is 0.
func Debt(text string) time.Duration {
	var d time.Duration
	if match := debt.FindStringSubmatch(text); match != nil {
		d, _ = time.ParseDuration(match[1])
	}
	return d
}
