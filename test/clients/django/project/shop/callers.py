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


def current_user():
    request = current_request.get(None)
    if request and request.user.is_authenticated:
        return request.user
    return getattr(request, "auth", None)       # of django-ninja


def current_tenant():
    return current_request.get().tenant         # outside a request, the call runs uncached
