package composefile

import (
	"fmt"
	"strings"
	"testing"
)

func TestHarmfulBlanksAreRefused(t *testing.T) {
	const secret, port, data = " is not set, so a secret", " is not set, so the port", " is not set, so the data"
	for _, c := range []struct{ keys, rest, dotEnv, envFile, want string }{
		{keys: `environment: {A: "${ADMIN_PASSWORD}"}`, want: "compose.yaml:2: services.web.environment.A: ADMIN_PASSWORD" + secret},
		{keys: `environment: ["API_KEY=$X"]`, want: "X" + secret},
		{keys: `environment: {URL: "pg://u:${X}@db"}`, want: "X" + secret},
		{keys: `command: [serve, "--password=${X}"]`, want: "X" + secret},
		{keys: `command: "redis-server --requirepass ${X}"`, want: "X" + secret},
		{keys: `command: [redis-server, --requirepass, "${X}"]`, want: "X" + secret},
		{keys: `user: "${APP_UID}"`, want: "APP_UID is not set, so the service could run as root"},
		{keys: `x-routes: ["shop${STAGE}.example.com:80"]`, want: "STAGE is not set, so the route"},
		{keys: `environment: {API_KEY: "${Y:-${X}}"}`, want: "X" + secret},
		{keys: `env_file: .env`, dotEnv: "URL=pg://u:${DB_PASSWORD}@db", want: "DB_PASSWORD" + secret},
		{keys: `ports: ["${BIND}:8080:80"]`, want: "BIND" + port},
		{keys: `ports: ["${BIND}:8080:80"]`, rest: "include: ['${OTHER:-other.yaml}']", want: "BIND" + port},
		{keys: `volumes: ["${DATA}/db:/db"]`, want: "DATA" + data},
		{keys: `volumes: ["${DATA}/${SUB:-db}:/db:ro"]`, want: "DATA" + data},
		{keys: `volumes: ["db:/db"]`, rest: "volumes: {db: {name: 'db${STAGE}'}}", want: "STAGE" + data},
		{keys: `environment: {A: "${ADMIN_PASSWORD}"}`, dotEnv: "ADMIN_PASSWORD=$Xk29a", want: "Xk29a" + secret + " in ADMIN_PASSWORD"},
		{keys: `environment: [DB_PASSWORD]`, dotEnv: "DB_PASSWORD=${LATER}\nLATER=1", want: "LATER" + secret},
		{keys: `environment: {API_KEY: $A}`, dotEnv: "B=$X\nA=\"a${B}\"", want: "API_KEY: X" + secret},
		{keys: `env_file: web.env`, envFile: "DB_PASSWORD=${VAULT_PW}", want: "web.env_file: VAULT_PW" + secret},
		{keys: `env_file: web.env`, envFile: "URL=pg://u:ab$Xk@db", want: "Xk" + secret},
		{keys: `env_file: web.env`, dotEnv: "A=$X", envFile: "API_KEY=$A", want: "X" + secret},
		{keys: `ports: ["${BIND}:8080:80"]`, dotEnv: "BIND=${LAN_IP}", want: "LAN_IP" + port},

		{keys: `environment: {A: "${ADMIN_PASSWORD}"}, ports: ["${BIND}:8080:80"]`, dotEnv: "ADMIN_PASSWORD=\nBIND="},
		{keys: `environment: {A: "${ADMIN_PASSWORD:-}", B: "$${API_KEY}", C: "$X"}`},
		{keys: `environment: [API_KEY]`},
		{keys: `ports: ["${BIND:-127.0.0.1}:8080:80"]`, dotEnv: "BIND=${LAN_IP}"},
		{keys: `env_file: .env`, dotEnv: "A=$X\nA_KEY='$X'\nB_KEY=$$X\nC_KEY=${X:-c}\nD_KEY=\"\\$X\"\nE_KEY=${A:-e}"},
		{keys: `env_file: web.env, environment: {API_KEY: given}`, envFile: "API_KEY=$X"},
		{keys: `environment: {API_KEY: "${Y:-${X}}"}`, dotEnv: "Y=1"},
		{keys: `ports: ["${BIND:+${BIND}:}${PORT:-80}:80"], hostname: "$PORT"`},
		{keys: `environment: {A: $PASSWORD_MIN_LENGTH, CACHE_KEY_PREFIX: $X}, command: "a --password-file $X --token t $Y"`},
		{keys: `healthcheck: {test: "ping -p$DB_PASSWORD"}`},
		{rest: "  debug: {image: a, profiles: [debug], ports: ['${BIND}:1:1']}\nvolumes: {db: {name: 'db${STAGE}'}}"},
	} {
		f := web(c.keys)
		f["compose.yaml"] += c.rest
		f[".env"], f["other.yaml"] = c.dotEnv, "services: {other: {image: a}}"
		f["web.env"] = c.envFile
		p, app := loadWithStored(t, f)

		err := p.CheckUnset(t.Context(), app, nil, nil)
		if (err != nil) != (c.want != "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestInvalidFileNamesItsBlanks(t *testing.T) {
	_, err := Load(t.Context(), Options{Dir: web(`volumes: ["${DATA}:/db"]`).write(t)})
	wantText(t, "the error", err, "not set: DATA")
}
