package identity

import (
	"crypto/x509"
	"time"
)

// Certificates have dates, and are renewed in time, for other programs that check them.
const (
	caLifetime    = 10 * 365 * 24 * time.Hour
	renewCABefore = 365 * 24 * time.Hour
	certLifetime  = 90 * 24 * time.Hour
	renewBefore   = 30 * 24 * time.Hour
)

// beginning is when every certificate becomes valid, so that none from a clock that is ahead has to wait for its day.
func beginning() time.Time { return time.Unix(0, 0) }

// Due reports whether the certificate has expired, expires within 30 days, or is not valid yet.
func (c *Credentials) Due(now time.Time) bool {
	return c.Cert.Leaf.NotAfter.Sub(now) < renewBefore || now.Before(c.Cert.Leaf.NotBefore)
}

// Due reports whether the authority's certificate has expired, or expires within a year.
func (a *Authority) Due(now time.Time) bool { return a.Cert.NotAfter.Sub(now) < renewCABefore }

// Verify checks that one of roots has issued leaf for that usage, and to the node id unless that is empty. It ignores all dates,
// which would shut out nobody but a host with a wrong clock: a member's key gets a new certificate for the asking, and any other key
// is refused by the node table.
func Verify(leaf *x509.Certificate, roots []*x509.Certificate, usage x509.ExtKeyUsage, id string) error {
	undated := func(c x509.Certificate) *x509.Certificate {
		c.NotBefore, c.NotAfter = beginning(), beginning()
		return &c
	}

	pool := x509.NewCertPool()
	for _, root := range roots {
		pool.AddCert(undated(*root))
	}

	_, err := undated(*leaf).Verify(x509.VerifyOptions{
		Roots: pool, DNSName: id, CurrentTime: beginning(), KeyUsages: []x509.ExtKeyUsage{usage},
	})
	return err
}
