package machine

import (
	"reflect"
	"testing"
	"testing/fstest"
)

func TestDiffer(t *testing.T) {
	own := Marks{"u", []string{"a", "b"}}
	for name, c := range map[string]struct {
		other  Marks
		differ bool
	}{
		"the same":                 {own, false},
		"a card replaced":          {Marks{"u", []string{"b", "c"}}, false},
		"the cards are late":       {Marks{Board: "u"}, false},
		"nothing can be read":      {Marks{}, false},
		"a clone that keeps MACs":  {Marks{"v", own.Cards}, true},
		"boards that share a UUID": {Marks{"u", []string{"c"}}, true},
		"boards without one":       {Marks{Cards: []string{"c"}}, true},
	} {
		if own.Differ(c.other) != c.differ || c.other.Differ(own) != c.differ {
			t.Errorf("%s: want %v", name, c.differ)
		}
	}
}

func TestRead(t *testing.T) {
	sys := fstest.MapFS{}
	for name, text := range map[string]string{
		"dmi/id/product_uuid": "AB-12",
		"net/eth0/device":     "", "net/eth0/addr_assign_type": "0", "net/eth0/address": "52:54:00:00:00:01",
		"net/usb0/device": "", "net/usb0/addr_assign_type": "1", "net/usb0/address": "02:00:00:00:00:02",
		"net/wlan0/device": "", "net/wlan0/addr_assign_type": "3", "net/wlan0/address": "02:00:00:00:00:03",
		"net/lo/addr_assign_type": "0", "net/lo/address": "00:00:00:00:00:00",
	} {
		sys["class/"+name] = &fstest.MapFile{Data: []byte(text + "\n")}
	}

	if got, want := Read(sys), (Marks{"ab-12", []string{"52:54:00:00:00:01"}}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got := Read(fstest.MapFS{}); got.Board != "" || got.Cards != nil {
		t.Errorf("without /sys: %+v", got)
	}
}
