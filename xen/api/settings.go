package api

import (
	"google.golang.org/protobuf/proto"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/internal/base/setting"
)

// Settings returns the keys that a kind of request can change, and their description for a command's help.
func Settings[R *v1.Set | *v1.PoolSettings](request R) (keys []string, help string) {
	scopes := scopesOf(request)
	for _, s := range setting.In(scopes) {
		keys = append(keys, s.Name)
	}
	return keys, setting.Help(scopes)
}

// PutSetting adds KEY=VALUE to a request. It fails only if the key has a field of its own that cannot hold the value. All other
// checks are left to the daemon, whose release may have other keys and ranges.
func PutSetting[R *v1.Set | *v1.PoolSettings](request R, key, value string) error {
	if s := setting.Find(scopesOf(request), key); s != nil && s.Field != "" {
		return s.SetField(any(request).(proto.Message), value)
	}
	var values *map[string]string
	switch r := any(request).(type) {
	case *v1.PoolSettings:
		values = &r.Values
	case *v1.Set:
		values = &r.Policy
	}
	if *values == nil {
		*values = map[string]string{}
	}
	(*values)[key] = value
	return nil
}

func scopesOf(request any) setting.Scope {
	if _, is := request.(*v1.PoolSettings); is {
		return setting.Pool
	}
	return ^setting.Pool
}
