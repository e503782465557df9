package api

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/member/setting"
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
	if s := setting.Find(scopesOf(request), key); s != nil {
		if s.Field != "" {
			return s.SetField(any(request).(proto.Message), value)
		}
		value = s.Type.Respell(value)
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

// ParseLevel returns the name that requests have for a protection level, which may be given by its label in the console.
func ParseLevel(text string) (string, error) {
	levels := setting.Find(setting.Group, "level").Type
	level := levels.Respell(text)
	if !slices.Contains(levels.Choices, level) {
		return "", fmt.Errorf("there is no level %q; use restart, ha, ft or none", text)
	}
	return level, nil
}

func scopesOf(request any) setting.Scope {
	if _, is := request.(*v1.PoolSettings); is {
		return setting.Pool
	}
	return ^setting.Pool
}
