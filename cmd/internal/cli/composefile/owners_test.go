package composefile

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/cli/checkout"
)

func TestPrivateFileFromAMac(t *testing.T) {
	mac := checkout.Checkout{UID: os.Getuid(), Umask: 0o022, HasModes: true, IsDesktop: true}
	own := os.Getuid()
	for keys, want := range map[string]struct {
		uid  int
		mode os.FileMode
		note string
	}{
		"user: '999', secrets: [key]":                       {999, 0o400, ""},
		"user: '999:998', volumes: ['./key:/key:ro']":       {999, 0o400, ""},
		"user: '999', volumes: ['./keys:/keys:ro']":         {999, 0o400, ""},
		"user: '999', secrets: [{source: key, mode: 0440}]": {999, 0o440, ""},
		"secrets: [{source: key, uid: '998'}]":              {998, 0o400, ""},
		"secrets: [{source: key, mode: 0444}]":              {own, 0o444, ""},
		"secrets: [key]":                                    {own, 0o444, "key of web has the mode 0444 instead of 0400"},
		"user: mongodb, volumes: ['./key:/key:ro']":         {own, 0o444, "/key of web has the mode 0444 instead of 0400"},
		"user: '0', volumes: ['./keys:/keys:ro']":           {own, 0o444, "/keys/key of web has the mode 0444 instead of 0400"},
	} {
		f := web(keys)
		f["compose.yaml"] += "secrets: {key: {file: key}}"
		f["key"], f["keys/key"] = "key", "key"
		dir := f.write(t)
		chmod(t, dir+"/key", 0o400)
		chmod(t, dir+"/keys/key", 0o400)
		project, err := Load(t.Context(), Options{Dir: dir})
		if err != nil {
			t.Fatal(err)
		}

		site := afar
		for _, deploy := range []string{"first", "second"} {
			app, err := project.applicationFrom(mac, site)
			if err != nil {
				t.Fatal(err)
			}
			site = running(afar, app)

			got := attributesOfKey(t, app)
			if got.uid != want.uid || got.mode != want.mode {
				t.Errorf("%s: the %s deploy gives user %d and the mode %o, want %d and %o", keys, deploy, got.uid, got.mode, want.uid, want.mode)
			}
			if notes := fmt.Sprint(app.Notes); strings.Contains(notes, "has the mode") != (want.note != "") || !strings.Contains(notes, want.note) {
				t.Errorf("%s: the %s deploy notes %q, want %q", keys, deploy, app.Notes, want.note)
			}
		}
	}
}

// attributesOfKey returns the attributes of web's only secret or config, or of the file key in that.
func attributesOfKey(t *testing.T, app *Application) attributes {
	t.Helper()
	container := containerOf(t, app, "web")
	deployed := running(afar, app).ExistingData
	if len(container.Secrets) > 0 {
		return attributesOf(deployed.headersAt("shop_web", container.Secrets[0].File.Name)["."])
	}
	headers := deployed.headersAt("shop_web", container.Configs[0].File.Name)
	if inDirectory := headers["key"]; inDirectory != nil {
		return attributesOf(inDirectory)
	}
	return attributesOf(headers["."])
}
