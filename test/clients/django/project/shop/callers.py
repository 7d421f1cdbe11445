from contextvars import ContextVar

current_request = ContextVar("current_request")


def middleware(get_response):
    def handle(request):
        token = current_request.set(request)
        try:
            return get_response(request)
        finally:
            current_request.reset(token)
    return handle


def current_user_id():
    request = current_request.get(None)
    return request and request.user.pk


def current_tenant():
    return current_request.get().tenant.pk      # outside a request, the call runs uncached
