package migrate

import (
	"encoding/base64"
	"fmt"
	"regexp"
	"strings"
	"testing"
)

func deployedSecret(id, name, content string) string {
	return fmt.Sprintf(`{"id":%q,"spec":{"Name":%q,"Labels":{"com.docker.stack.namespace":"shop","io.minictl.deploy":"file"}},"sealed":%q}`,
		id, name, base64.StdEncoding.EncodeToString([]byte("sealed "+content)))
}

func TestHashedSecretsAreRenamedEverywhere(t *testing.T) {
	for _, hashed := range []string{"shop_pw.38af8881", strings.Repeat("x", 55) + ".01234567"} {
		records := func(name string) map[string]string {
			// A config with the same name and content had the same hash, and keeps it.
			labels := fmt.Sprintf(`{"io.minictl.routes":"a.com:80 b.com:80,cert=%s,key=%[1]s,error-page=%s",`+
				`"io.minictl.routes-restricted":"c.com:80,auth=%[1]s"}`, name, hashed)
			template := fmt.Sprintf(`{"ContainerSpec":{"Secrets":[{"SecretID":"a","SecretName":%q},{"SecretName":"shop_key.89abcdef"}],`+
				`"Configs":[{"ConfigName":%q}]}}`, name, hashed)

			all := recordsWithSpec(`{"Labels":` + labels + `,"TaskTemplate":` + template + `}`)
			all["task/1"] = `{"labels":` + labels + `,"spec":` + template + `}`
			all["secret/a"] = deployedSecret("a", name, "tulip")
			all["secret/b"] = deployedSecret("b", name, "after secret update")
			all["secret/c"] = deployedSecret("c", "shop_key.89abcdef", "has a random name")
			all["replacement/secret/"+name] = `{"Noun":"secret","Name":"` + name + `"}`
			all["acme/options"] = `{"EABSecret":"` + name + `"}`
			return all
		}

		got, notes := migrateRecords(t, renameHashedSecrets, records(hashed))
		stem, hash, _ := strings.Cut(hashed, ".")
		name := treeOf(got["secret/a"]).at("spec").text("Name")
		if name == hashed || !regexp.MustCompile(`^`+stem+`\.[0-9a-f]{8}$`).MatchString(name) {
			t.Errorf("the name is %s", name)
		}
		wantTrees(t, got, records(name))
		if !strings.Contains(notes, "secrets "+stem+" get") || strings.Contains(notes, hash) {
			t.Errorf("the notes are %q", notes)
		}
	}
}

// The names are those that a client of protocol 3 or 4 gives these secrets.
func TestHashesCoverLabelsAndTemplates(t *testing.T) {
	labelled := strings.Replace(deployedSecret("a", "shop_l.f6065632", "tulip"), `"Labels":{`, `"Templating":{"Name":"golang"},"Labels":{"a":"b",`, 1)
	empty := strings.Replace(deployedSecret("b", "shop_e.e0b3a2fa", ""), `"Labels":{`, `"Labels":{"io.minictl.empty":"true",`, 1)
	for _, secret := range []string{labelled, empty} {
		if !mayEndInHash(treeOf(secret), prefixSealer{}) {
			t.Errorf("no hash is found in %s", secret)
		}
	}
}
