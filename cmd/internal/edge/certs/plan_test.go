package certs

import (
	"crypto/x509"
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

var (
	start   = time.Date(2027, 3, 1, 0, 0, 0, 0, time.UTC)
	ordered = certSpec{issuer: api.IssuerACME, source: "https://ca.test/dir", id: "a"}
	private = certSpec{issuer: api.IssuerCluster, source: "cluster", id: "cluster"}
)

func recordWithCertificate(w certSpec, from time.Time, life time.Duration) (r record) {
	r = r.withSpec(w)
	r.setCertificate(w, nil, &x509.Certificate{NotBefore: from, NotAfter: from.Add(life)})
	return r
}

// attempts follows a name's plan in virtual time, and returns when it has ordered. outcome ends each attempt.
func attempts(r record, span time.Duration, outcome func(r *record, now time.Time)) (times []time.Time) {
	for now := start; now.Before(start.Add(span)); {
		s := plan(r, ordered, planInput{now: now})
		if r = s.record; !s.isDue(now) {
			now = s.at
			continue
		}

		r.beginAttempt(now)
		outcome(&r, now)
		times = append(times, now)
	}
	return times
}

// busiest returns the most times that are within one window.
func busiest(times []time.Time, window time.Duration) (most int) {
	for i, from := range times {
		n := 0
		for i+n < len(times) && times[i+n].Sub(from) < window {
			n++
		}
		most = max(most, n)
	}
	return most
}

func TestRenewal(t *testing.T) {
	for _, c := range []struct{ life, chosen, want time.Duration }{
		{life: 6 * day, want: 3 * day},
		{life: 45 * day, want: 30 * day},
		{life: 90 * day, want: 60 * day},
		{life: 90 * day, chosen: 62 * day, want: 62 * day},
		{life: 90 * day, chosen: 5 * day, want: 5 * day},
		{life: 90 * day, chosen: 400 * day, want: 75 * day},
	} {
		r := recordWithCertificate(ordered, start, c.life)
		if c.chosen != 0 {
			r.Window.Chosen = start.Add(c.chosen)
		}
		if s := plan(r, ordered, planInput{now: start}); s.action != actionOrder || s.at.Sub(start) != c.want || s.record.Error != "" {
			t.Errorf("%+v: renewed after %s, with error %q", c, s.at.Sub(start), s.record.Error)
		}
	}
}

func TestLimitsHold(t *testing.T) {
	invalid := func(r *record, now time.Time) { r.recordRefusal(now, validationFailure{Type: "dns"}) }
	issue := func(age, life time.Duration) func(*record, time.Time) {
		return func(r *record, now time.Time) {
			r.setCertificate(ordered, nil, &x509.Certificate{NotBefore: now.Add(-age), NotAfter: now.Add(life - age)})
			r.recordIssuance(now)
		}
	}

	for name, c := range map[string]struct {
		outcome         func(*record, time.Time)
		hourly, inAYear int
	}{
		"a wrong record": {invalid, 4, 400},
		"a probe that flaps": {func(r *record, now time.Time) {
			invalid(r, now)
			r.recordProbe(false)
			r.recordProbe(true)
		}, 5, 1152 + 365},
		"leaders that die":  {func(*record, time.Time) {}, 6, 365*24 + 6},
		"certificates of 6": {issue(0, 6*day), 1, 122},
		"a CA that wants each renewed at once": {func(r *record, now time.Time) {
			issue(0, 90*day)(r, now)
			r.Window.Chosen = now.Add(-time.Hour)
		}, 2, 365*24/34 + 4},
	} {
		times := attempts(record{}, 365*day, c.outcome)
		if !times[0].Equal(start) || times[len(times)-1].Before(start.Add(360*day)) {
			t.Errorf("%s: attempts from %s to %s", name, times[0], times[len(times)-1])
		}
		if n := busiest(times, time.Hour); n > c.hourly || len(times) > c.inAYear {
			t.Errorf("%s: %d attempts in an hour, and %d in all", name, n, len(times))
		}
	}
}

func TestRemovingARouteSpendsNothing(t *testing.T) {
	times := attempts(record{}, day, func(r *record, now time.Time) {
		r.recordRefusal(now, validationFailure{Type: "dns"})
		s := plan(*r, certSpec{}, planInput{now: now})
		if *r = s.record; s.isDue(now) {
			t.Fatal("the attempt is forgotten")
		}
	})
	if n := busiest(times, time.Hour); n >= maxFailedValidations {
		t.Errorf("%d attempts in an hour", n)
	}
}

func TestRecoveredProbeBringsTheRetryForward(t *testing.T) {
	r := record{}.withSpec(ordered)
	r.beginAttempt(start)
	r.recordRefusal(start, validationFailure{Type: "connection"})
	now := start.Add(time.Second)

	for i, c := range []struct{ passed, due bool }{{true, false}, {false, false}, {true, true}, {false, false}} {
		r.recordProbe(c.passed)
		if s := plan(r, ordered, planInput{now: now}); s.isDue(now) != c.due || s.record.Next.IsZero() != c.due {
			t.Errorf("probe %d: the attempt is at %s, and said to be at %s", i, s.at, s.record.Next)
		}
	}

	r.recordProbe(true)
	if r.Usage.RetryAfter = now.Add(time.Hour); plan(r, ordered, planInput{now: now}).isDue(now) {
		t.Error("a probe overrides Retry-After")
	}
}

func TestWhatIsDue(t *testing.T) {
	other, unset := ordered, ordered
	other.source, other.id, unset.source, unset.id = "https://other.test/dir", "b", "", "c"
	secret := certSpec{issuer: api.IssuerSecret, certSecret: "tls", source: "secret 1", id: "secret 1"}

	good := recordWithCertificate(ordered, start, 90*day)
	refused := record{Attempts: attemptState{SpecID: unset.id}}
	refused.Error = "an error that the status would show once the address is set"
	own := recordWithCertificate(private, start, leafLifetime)
	copied := recordWithCertificate(secret, start, 90*day)
	for name, c := range map[string]struct {
		r     record
		w     certSpec
		now   time.Time
		do    action
		error string
	}{
		"no address":               {record{}, unset, start, actionNone, ""},
		"no address, earlier text": {refused, unset, start, actionNone, ""},
		"address removed":          {good, unset, start, actionNone, ""},
		"address removed, and due": {good, unset, start.Add(61 * day), actionNone, ""},
		"another directory":        {good, other, start, actionOrder, ""},
		"another issuer":           {good, private, start, actionSignLeaf, ""},
		"no route":                 {good, certSpec{}, start.Add(89 * day), actionNone, ""},
		"no route, expired":        {good, certSpec{}, start.Add(90 * day), actionDelete, ""},
		"no route, no secret":      {copied, certSpec{}, start, actionDelete, ""},
		"secret expires":           {copied, secret, start.Add(91 * day), actionLoadSecret, ""},
		"leaf is young":            {own, private, start.Add(200 * day), actionNone, ""},
		"leaf is old":              {own, private, start.Add(250 * day), actionSignLeaf, ""},
		"leaf from the future":     {own, private, start.Add(-30 * day), actionSignLeaf, ""},
		"clock never set":          {own, private, time.Unix(0, 0), actionNone, ""},
	} {
		f := planInput{now: c.now, secretExists: func(string) bool { return false }}
		s := plan(c.r, c.w, f)
		if again := plan(s.record, c.w, f); !reflect.DeepEqual(again, s) {
			t.Errorf("%s: the plan does not settle", name)
		}

		if !s.isDue(c.now) {
			s.action = actionNone
		}
		if s.action != c.do || s.record.Error != c.error || s.record.leaf != c.r.leaf {
			t.Errorf("%s: action %d with error %q", name, s.action, s.record.Error)
		}
	}
}

func TestTimesOfAWrongClockHoldNothingUp(t *testing.T) {
	r, future := record{}.withSpec(ordered), start.Add(3650*day)
	for range 4 {
		r.beginAttempt(future)
		r.recordRefusal(future, validationFailure{Type: "dns"})
	}
	r.Usage.RetryAfter = future

	if times := attempts(r, 2*time.Hour, func(*record, time.Time) {}); len(times) == 0 {
		t.Error("no attempt within two hours")
	}
}

func TestAThousandNamesTakeTurns(t *testing.T) {
	w, records := certSpec{issuer: api.IssuerACME, source: LetsEncrypt, id: "a"}, map[string]record{}

	var times []time.Time
	for now := start; len(times) < 1000; {
		s := plan(record{}, w, planInput{now: now, accountReadyAt: nextAccountOrder(records, now)})
		if !s.isDue(now) {
			if now = s.at; s.record.Error == "" {
				t.Fatal("a name waits without a word")
			}
			continue
		}

		s.record.beginAttempt(now)
		records[fmt.Sprint(len(times))], times, now = s.record, append(times, now), now.Add(time.Second)
	}

	if n, took := busiest(times, orderWindow), times[999].Sub(start); n > maxOrders || took > 10*time.Hour {
		t.Errorf("%d orders in three hours, and %s for all", n, took)
	}
}

func FuzzRetryAfter(f *testing.F) {
	f.Add("120")
	f.Add("Mon, 01 Mar 2027 01:00:00 GMT")
	f.Fuzz(func(t *testing.T, header string) {
		if d := parseRetryAfter(header, start); d < 0 || d > week {
			t.Error(d)
		}
	})
}
