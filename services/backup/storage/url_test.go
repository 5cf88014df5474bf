package storage

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestURLs(t *testing.T) {
	for name, want := range map[string]string{
		"a/b": "a/b", "local:///a/b%20c": "/a/b c", "./s3://x": "./s3://x", "s3://bucket": "s3://bucket",
		"s3://bucket/a/b/?endpoint=http://127.0.0.1:1&force_path_style=false&sse=aws:kms&sse-kms-key-id=k": "s3://bucket/a/b",
	} {
		u, err := parseURL(name)
		require.NoError(t, err)
		require.Equal(t, want, u.String())
	}
	for name, want := range map[string]string{
		"":                                       "is empty",
		"gs://bucket/x?key=hidden":               "gs://… is no place",
		"local://a/b":                            "three slashes",
		"local:///a?x=hidden":                    "three slashes",
		"s3://bucket/x?secret-access-key=hidden": "AWS_SECRET_ACCESS_KEY",
		"s3://bucket/x?Session_Token=hidden":     "AWS_SESSION_TOKEN",
		"s3://key:hidden@bucket/x":               "must not have a user",
		"s3://key:hid/hidden@bucket/x":           "must have the form",
		"s3://bucket/x&access-key=hidden":        "must have the form",
		"s3://bucket/x?region=%hidden":           "must have the form",
		"s3:///x":                                "must have the form",
		"s3://bucket/a/../b":                     `".."`,
		"s3://bucket/x?acl=hidden":               "unknown parameter acl",
		"s3://bucket/x?hidden+1":                 "unknown parameter …",
		"s3://bucket/x?endpoint=host:1":          "endpoint must have the form",
		"s3://bucket/x?endpoint=http://hidden@h": "endpoint must have the form",
		"s3://bucket/x?region=a&region=b":        "twice",
		"s3://bucket/x?credentials=hidden":       "can only be instance",
		"s3://bucket/x?sse-kms-key-id=hidden":    "needs sse=aws:kms",
	} {
		_, err := parseURL(name)
		require.ErrorContains(t, err, want, name)
		require.NotContains(t, err.Error(), "hidden")
	}
}

// FuzzURL checks that a URL is shown without its parameters.
func FuzzURL(f *testing.F) {
	f.Add("bucket/a?endpoint=http://127.0.0.1:1")
	f.Fuzz(func(t *testing.T, rest string) {
		if u, err := parseURL("s3://" + rest + "&region=hidden"); err == nil && !strings.Contains(rest, "%") {
			require.NotContains(t, u.String(), "region=hidden")
		}
	})
}

// The same bucket at two endpoints is two destinations, and each is a name for itself in --forget.
func TestDestinations(t *testing.T) {
	t.Setenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "true")
	for name, want := range map[string]string{
		"s3://bucket/p/?region=r&endpoint=https://a.test/": "s3://bucket/p?endpoint=https://a.test",
		"s3://bucket/p?endpoint=http://[::1]:9000":         "s3://bucket/p?endpoint=http://[::1]:9000",
		"s3://bucket/p?sse=aws:kms&sse-kms-key-id=marked":  "s3://bucket/p",
		"local:///backup/": "/backup",
	} {
		for _, name := range []string{name, want} {
			got, err := Destination(name)
			require.NoError(t, err)
			require.Equal(t, want, got)
		}
	}
}

func TestEndpointOfTheEnvironment(t *testing.T) {
	const a, b, c = "http://127.0.0.1:1", "http://127.0.0.1:2", "http://127.0.0.1:3"
	for _, tc := range []struct{ general, s3, ignore, query, want string }{
		{a, "", "", "", "?endpoint=" + a},
		{a, b, "", "", "?endpoint=" + b},
		{a, b, "", "?endpoint=" + c, "?endpoint=" + c},
		{a, b, "true", "", ""},
		{"", "", "", "", ""},
	} {
		t.Setenv("AWS_ENDPOINT_URL", tc.general)
		t.Setenv("AWS_ENDPOINT_URL_S3", tc.s3)
		t.Setenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", tc.ignore)
		got, err := Destination("s3://bucket/p" + tc.query)
		require.NoError(t, err)
		require.Equal(t, "s3://bucket/p"+tc.want, got)
	}
	t.Setenv("AWS_ENDPOINT_URL", "127.0.0.1:1")
	_, err := Destination("s3://bucket/p")
	require.ErrorContains(t, err, "AWS_ENDPOINT_URL must have the form")
}
