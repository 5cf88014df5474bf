package rpc

import (
	"crypto/x509"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
)

// The notice before a certificate expires is a quarter of its lifetime, within these bounds. A fixed notice
// would never end for certificates that last a day and are renewed automatically.
const (
	minNotice = time.Hour
	maxNotice = 30 * 24 * time.Hour
)

// expiryWarningEvery is how often the log repeats that a certificate expires.
const expiryWarningEvery = time.Hour

// Expiry is the end of a process's certificate, or of an authority that it depends on, whichever comes first.
type Expiry struct {
	// Subject is the common name in the certificate that ends first.
	Subject string
	// End is the time after which others refuse new connections. From Notice on, administrators are told.
	End, Notice time.Time
}

// Near reports whether administrators must be told. It is false for the zero Expiry of a process without TLS.
func (e Expiry) Near(now time.Time) bool { return !e.End.IsZero() && !now.Before(e.Notice) }

// Announced returns the end in seconds since 1970 if it is near, and otherwise 0.
func (e Expiry) Announced(now time.Time) int64 {
	if !e.Near(now) {
		return 0
	}
	return e.End.Unix()
}

// expiryOf returns the expiry of a chain of certificates. While an authority is renewed with the same key,
// several may have signed the chain, and the one that lasts longest counts.
func expiryOf(chain, authorities []*x509.Certificate) Expiry {
	var first *x509.Certificate
	for _, a := range authorities {
		if chain[len(chain)-1].CheckSignatureFrom(a) == nil && (first == nil || a.NotAfter.After(first.NotAfter)) {
			first = a
		}
	}
	for _, c := range chain {
		if first == nil || c.NotAfter.Before(first.NotAfter) {
			first = c
		}
	}
	notice := min(max(first.NotAfter.Sub(first.NotBefore)/4, minNotice), maxNotice)
	return Expiry{Subject: first.Subject.CommonName, End: first.NotAfter, Notice: first.NotAfter.Add(-notice)}
}

// Expiry returns the expiry of the certificate in the files, and logs a warning from time to time while it is
// near. Stores and schedulers call it periodically, because existing connections never read the files.
func (s Security) Expiry() Expiry {
	if !s.Enabled() {
		return Expiry{}
	}
	i := s.current()
	if e := i.expiry; e.Near(time.Now()) {
		i.warnings.Do(func() {
			s.logger.Warn("a certificate of this process expires, and then no new connection succeeds: replace its file",
				zap.String("name", e.Subject), zap.Time("expires", e.End))
		})
	}
	return i.expiry
}

// Metrics returns the metrics of the certificate's expiry.
func (s Security) Metrics() []prometheus.Collector {
	gauge := func(name, help string, value func(Expiry) int64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help},
			func() float64 { return float64(value(s.Expiry())) })
	}
	return []prometheus.Collector{
		gauge("shoal_certificate_expiry_timestamp_seconds",
			"When the certificate of this process or its authority expires, in seconds since 1970; 0 without TLS.",
			func(e Expiry) int64 { return max(0, e.End.Unix()) }),
		gauge("shoal_certificate_expiring",
			"1 in the last quarter of that certificate's lifetime, but for at most 30 days and at least an hour.",
			func(e Expiry) int64 { return min(1, e.Announced(time.Now())) }),
	}
}
