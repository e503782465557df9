package remote

import (
	"context"
	"errors"

	"connectrpc.com/connect"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/api/holdfast/v1/holdfastv1connect"
	"holdfast/xen/web/access"
)

// PasswordService returns the API's service Passwords. It is served on the Unix socket too.
func (s *Server) PasswordService() api.Service {
	return api.NewService[holdfastv1connect.PasswordsHandler](holdfastv1connect.NewPasswordsHandler, passwordService{s})
}

type passwordService struct{ *Server }

// attemptPassword is attempt for a request that waits for a hash. One address gets only a few places in that queue.
func attemptPassword(ctx context.Context, try func(*call) error) error {
	return attempt(ctx, func(c *call) error {
		leave, ok := c.limits.hashes.enter(c.address)
		if !ok {
			return connect.NewError(connect.CodeResourceExhausted, errors.New("too many passwords are being checked; try again in a moment"))
		}
		defer leave()
		return try(c)
	})
}

func (s passwordService) LogIn(ctx context.Context, r *connect.Request[v1.PasswordLogInRequest]) (*connect.Response[v1.PasswordLogInResponse], error) {
	response := connect.NewResponse(&v1.PasswordLogInResponse{})
	err := attemptPassword(ctx, func(c *call) error {
		cookie, caller, err := s.cfg.Access.LogInWithPassword(ctx, access.PasswordLogIn{
			User: r.Msg.User, Password: r.Msg.Password, Code: r.Msg.Code, NewPassword: r.Msg.NewPassword,
			From: c.client(), WrongCodes: s.limits.wrongCodes.of, Allow: s.allowLogIn,
		})
		if err != nil {
			return err
		}
		c.setCookie(response.Header(), cookie)
		response.Msg.Session = s.session(s.cfg.Access.Effective(caller).Principal, caller)
		return nil
	})
	switch {
	case errors.Is(err, access.ErrCodeRequired):
		response.Msg.CodeRequired = true
	case errors.Is(err, access.ErrNewPasswordRequired):
		response.Msg.NewPasswordRequired = true
	case err != nil:
		return answer[v1.PasswordLogInResponse](nil, err)
	}
	return response, nil
}

// changeRequest is a request to change a password or TOTP.
type changeRequest interface {
	GetCurrentPassword() string
	GetDryRun() bool
}

// change runs a change. For a remote caller it has the limits of a log-in, because it checks a password and causes an event.
func (s passwordService) change(ctx context.Context, r changeRequest, run func(access.Author) ([]string, error)) (*connect.Response[v1.PasswordChange], error) {
	by, response := authorOf(ctx, api.CallerOf(ctx), r.GetDryRun()), &v1.PasswordChange{}
	by.Password = r.GetCurrentPassword()
	if by.Via == api.ViaSocket {
		unreached, err := run(by)
		return answer(&v1.PasswordChange{Unreached: unreached}, err)
	}
	return answer(response, attemptPassword(ctx, func(*call) (err error) {
		if err := s.allowChange(by); err != nil {
			return err
		}
		response.Unreached, err = run(by)
		return err
	}))
}

func (s passwordService) Set(ctx context.Context, r *connect.Request[v1.SetPasswordRequest]) (*connect.Response[v1.PasswordChange], error) {
	return s.change(ctx, r.Msg, func(by access.Author) ([]string, error) {
		return s.cfg.Access.SetPassword(ctx, by, access.NewPassword{User: r.Msg.User, Password: r.Msg.Password, Hash: r.Msg.Hash, Role: r.Msg.Role})
	})
}

func (s passwordService) Remove(ctx context.Context, r *connect.Request[v1.RemovePasswordRequest]) (*connect.Response[v1.PasswordChange], error) {
	return s.change(ctx, r.Msg, func(by access.Author) ([]string, error) {
		return s.cfg.Access.RemovePassword(ctx, by, r.Msg.User)
	})
}

func (s passwordService) NewTOTP(ctx context.Context, _ *connect.Request[v1.NewTOTPRequest]) (*connect.Response[v1.NewTOTPResponse], error) {
	by := api.PrincipalOf(ctx)
	if err := s.allowLogIn(by); err != nil { // drawing the QR code takes milliseconds
		return nil, err
	}
	secret, qrCode, err := s.cfg.Access.NewTOTP(by.Name)
	return answer(&v1.NewTOTPResponse{Secret: secret, QrCode: qrCode}, err)
}

func (s passwordService) ConfirmTOTP(ctx context.Context, r *connect.Request[v1.ConfirmTOTPRequest]) (*connect.Response[v1.PasswordChange], error) {
	return s.change(ctx, r.Msg, func(by access.Author) ([]string, error) {
		return nil, s.cfg.Access.ConfirmTOTP(ctx, by, r.Msg.Secret, r.Msg.Code)
	})
}

func (s passwordService) RemoveTOTP(ctx context.Context, r *connect.Request[v1.RemovePasswordRequest]) (*connect.Response[v1.PasswordChange], error) {
	return s.change(ctx, r.Msg, func(by access.Author) ([]string, error) {
		return nil, s.cfg.Access.RemoveTOTP(ctx, by, r.Msg.User)
	})
}
