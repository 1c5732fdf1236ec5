package certs

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// LetsEncrypt is the directory that is used if the operator has set only an address.
const LetsEncrypt = "https://acme-v02.api.letsencrypt.org/directory"

// Directory returns the ACME server's URL, or "" while no CA may be contacted.
func Directory(s api.EdgeSettings) string {
	if s.ACMEDirectory == "" && s.ACMEEmail != "" {
		return LetsEncrypt
	}
	return s.ACMEDirectory
}

// record is a name's stored value: what hosts read, and what only the leader does.
type record struct {
	object.Certificate
	Source string        `json:",omitempty"` // of Chain; see want
	Secret string        `json:",omitempty"` // the name of the one that Chain is from
	Window renewalWindow `json:",omitzero"`

	Attempts attemptState `json:"Streak,omitzero"`
	Usage    caUsage      `json:"Ledger,omitzero"`

	leaf *x509.Certificate
}

// renewalWindow is when the CA wants a certificate renewed (RFC 9773). It moves into the past when that is revoked.
type renewalWindow struct{ Start, End, Chosen time.Time }

// attemptState is the attempts since the last success. It starts over when something else is wanted.
type attemptState struct {
	SpecID string    `json:"For,omitempty"` // want.id
	Last   time.Time `json:",omitzero"`

	// Failures counts the attempts since the CA last gave a verdict. One counts from the moment that it begins.
	Failures int `json:",omitempty"`
	// Refusals counts the verdicts. Invalid is the last one, if it was a failed validation.
	Refusals          int               `json:",omitempty"`
	ValidationFailure validationFailure `json:"Invalid,omitzero"`

	// PostponedAt is when a probe has put the first attempt off.
	PostponedAt time.Time `json:"Doubted,omitzero"`
	// ProbeFailed is set once the probe has failed, and Mended when it has passed after that. Hastened counts the attempts that were
	// made early for that reason.
	ProbeFailed    bool `json:"Broken,omitempty"`
	ProbeRecovered bool `json:"Mended,omitempty"`
	EarlyRetries   int  `json:"Hastened,omitempty"`
}

// isWatched reports whether the next attempt comes earlier if the probe begins to pass.
func (s attemptState) isWatched() bool {
	return s.ValidationFailure != validationFailure{} || s.isPutOff()
}

func (s attemptState) isPutOff() bool { return s.Last.IsZero() && !s.PostponedAt.IsZero() }

// caUsage is what one CA has counted against a name. It outlasts the name's route.
type caUsage struct {
	Directory string `json:",omitempty"`

	Ordered           []time.Time `json:",omitempty"`
	FailedValidations []time.Time `json:"Invalid,omitempty"`
	Issued            []time.Time `json:",omitempty"`
	RetryAfter        time.Time   `json:"Hold,omitzero"` // the CA's Retry-After

	// OrderURL is the URL of the unfinished one, and Sealed the key that it is for.
	OrderURL string `json:"Order,omitempty"`
	OrderKey []byte `json:"Sealed,omitempty"`
}

// decodeRecord returns a name's record. One that is damaged starts over.
func decodeRecord(name string, p store.Pair) (r record) {
	if json.Unmarshal(p.Value, &r) != nil {
		r = record{}
	}
	r.Name, r.Rev, r.leaf = name, p.Rev, r.Leaf()
	return r
}

// saveRecord writes a record, unless another leader has.
func saveRecord(ctx context.Context, s store.Store, r *record) error {
	key := object.KeyCertificate + r.Name
	op, err := object.Put(key, r)
	if err != nil {
		return err
	}

	rev, err := s.Txn(ctx, store.Txn{If: []store.Cond{{Key: key, Rev: r.Rev}}, Then: []store.Op{op}})
	if err == nil {
		r.Rev = rev
	}
	return err
}

// setCertificate puts a new certificate in place.
func (r *record) setCertificate(w certSpec, sealed []byte, chain ...*x509.Certificate) {
	r.Certificate = object.Certificate{Name: r.Name, Issuer: w.issuer, Chain: encodeChain(chain...), Sealed: sealed, Rev: r.Rev}
	r.Source, r.Secret, r.Window, r.Attempts, r.leaf = w.source, w.certSecret, renewalWindow{}, attemptState{SpecID: w.id}, chain[0]
}
