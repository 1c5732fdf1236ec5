package composefile

import (
	"os"
	"path/filepath"
	"testing"
)

func TestOnlyARunningSecretIsKept(t *testing.T) {
	f := web("secrets: [key]")
	f["compose.yaml"] += "secrets: {key: {file: key.txt}}"
	f["key.txt"] = "tulip"
	dir := f.write(t)
	first := mustTranslate(t, dir, afar)
	running := containerOf(t, first, "web").Secrets[0].SecretName
	keeping := Site{Home: "host1", ExistingData: &ExistingData{Services: first.Specs(), KeepsSecrets: true}}

	save(t, filepath.Join(dir, "key.txt"), "daisy")
	if containerOf(t, mustTranslate(t, dir, keeping), "web").Secrets[0].SecretName == running {
		t.Error("the edit of a secret's file is ignored")
	}

	if err := os.Remove(filepath.Join(dir, "key.txt")); err != nil {
		t.Fatal(err)
	}
	if app := mustTranslate(t, dir, keeping); containerOf(t, app, "web").Secrets[0].SecretName != running || len(app.Secrets) > 0 {
		t.Error("the running secret is replaced")
	}
	_, err := translate(t, Options{Dir: dir}, Site{Home: "host1", ExistingData: &ExistingData{Services: first.Specs()}})
	wantText(t, "the error without the flag", err, "--keep-secrets")
	_, err = translate(t, Options{Dir: dir}, Site{Home: "host1", ExistingData: &ExistingData{KeepsSecrets: true}})
	wantText(t, "the error for a new service", err, "key.txt does not exist: create it")
}
