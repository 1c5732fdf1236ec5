package migrate

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestNamesAreClaimedInTheOrderOfServices(t *testing.T) {
	service := func(stack string, serial int) string {
		return fmt.Sprintf(`{"serial":%d,"spec":{"Name":"%s_db","Labels":{"com.docker.stack.namespace":%[2]q},`+
			`"TaskTemplate":{"Networks":[{"Target":"n1","Aliases":["redis"]}]}}}`, serial, stack)
	}
	got, notes := migrateRecords(t, claimNames, map[string]string{
		"network/n1": `{"name":"data"}`, "service/a": service("acme", 7), "service/b": service("shared", 3), "service/damaged": `{"id":`,
	})

	var acme object.Service
	err := json.Unmarshal([]byte(got["service/a"]), &acme)
	if claims := fmt.Sprint(acme.NameClaims); err != nil || claims != "[{{n1 acme_db} 7} {{n1 redis} 7}]" {
		t.Errorf("acme's claims are %s: %v", claims, err)
	}
	if !strings.Contains(notes, ": redis on data means shared_db, and no longer acme_db. ") {
		t.Errorf("the plan says %q", notes)
	}
}
