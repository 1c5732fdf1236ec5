package certs

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/minictl/minictl/cluster/store"
)

// Leaders of different releases read each other's records, so no JSON key may follow the renaming of its field.
func TestRecordKeepsItsJSONKeys(t *testing.T) {
	stored := strings.NewReplacer("\n", "", "\t", "", "TIME", `"2027-03-01T00:00:00Z"`).Replace(`{
		"Name":"a.test","Issuer":"acme","Source":"source","Secret":"tls",
		"Window":{"Start":TIME,"End":TIME,"Chosen":TIME},
		"Streak":{
			"For":"id","Last":TIME,"Failures":1,"Refusals":2,"Invalid":{"Type":"dns","Detail":"none"},
			"Doubted":TIME,"Broken":true,"Mended":true,"Hastened":3
		},
		"Ledger":{"Directory":"url","Ordered":[TIME],"Invalid":[TIME],"Issued":[TIME],"Hold":TIME,"Order":"url","Sealed":"AA=="}
	}`)

	rec := decodeRecord("a.test", store.Pair{Value: []byte(stored)})
	if got := string(must(json.Marshal(rec))); got != stored {
		t.Errorf("the record is written as\n%s\nwant\n%s", got, stored)
	}
}

func TestAccountKeepsItsJSONKeys(t *testing.T) {
	const want = `{"Sealed":"AA==","Known":"url"}`
	if got := string(must(json.Marshal(account{Sealed: []byte{0}, AcceptedBy: "url"}))); got != want {
		t.Errorf("the account is written as %s, want %s", got, want)
	}
}
