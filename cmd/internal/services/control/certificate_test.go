package control

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"
)

func TestSecretsOfRoutes(t *testing.T) {
	r := rotation{t, newControl(t), nounSecret}
	r.c.Certifies = func(_ string, files ...[]byte) error {
		if !bytes.Equal(files[0], files[1]) {
			return errors.New("they differ")
		}
		return nil
	}

	r.create(swarm.Annotations{Name: "chain"})
	r.create(swarm.Annotations{Name: "key"})
	mustApply(t, r.c, withRoutes("shop", "a.com:80,cert=chain,key=key"))

	for _, name := range []string{"chain", "key"} {
		if err := r.c.Contents().SecretRemove(t.Context(), name); !strings.Contains(fmt.Sprint(err), "shop (for the certificate of a.com)") {
			t.Errorf("the removal of %s: %v", name, err)
		}
	}

	if got := fmt.Sprint(r.replace("new").Warnings); got != "[a.com gets no new certificate from key together with chain: they differ]" {
		t.Error(got)
	}
	if both, err := r.c.Contents().Replace(t.Context(), nounSecret, "chain", []byte("new")); err != nil || both.Warnings != nil {
		t.Error(both.Warnings, err)
	}

	r.must(r.c.ServiceRemove(t.Context(), "shop"))
	r.must(r.c.Contents().SecretRemove(t.Context(), "key"))
}
