"""A Django project in one file: a shop with Django's own login, and an API with the tokens of simplejwt."""
# ruff: noqa: E402

import os
import sys
from importlib.util import find_spec
from typing import Any

import django
from django.conf import settings
from django.core.management import call_command, execute_from_command_line

HAS_TOKENS = find_spec("rest_framework_simplejwt") is not None
FORM = '<form method="post">{% csrf_token %}{{ form }}<input name="stock" value="{{ stock }}" type="hidden"></form>'

settings.configure(
    SECRET_KEY="only for this example, and long enough for a signature",
    ALLOWED_HOSTS=["*"],
    ROOT_URLCONF=__name__,
    LOGIN_URL="/login/",
    INSTALLED_APPS=[
        *(f"django.contrib.{name}" for name in ("auth", "contenttypes", "sessions")),
        *(["rest_framework_simplejwt.token_blacklist"] if HAS_TOKENS else []),
    ],
    MIDDLEWARE=[
        "django.contrib.sessions.middleware.SessionMiddleware",
        "django.middleware.csrf.CsrfViewMiddleware",
        "django.contrib.auth.middleware.AuthenticationMiddleware",
    ],
    TEMPLATES=[
        {
            "BACKEND": "django.template.backends.django.DjangoTemplates",
            "OPTIONS": {"loaders": [("django.template.loaders.locmem.Loader", {"form.html": FORM})]},
        }
    ],
    DATABASES={
        "default": {
            "ENGINE": "django.db.backends.postgresql",
            "HOST": os.environ["HARNESS_DB_HOST"],
            "PORT": os.environ["HARNESS_DB_PORT"],
            "NAME": "postgres",
            "USER": "postgres",
        }
    },
    DEFAULT_AUTO_FIELD="django.db.models.BigAutoField",
    SIMPLE_JWT={"ROTATE_REFRESH_TOKENS": True, "BLACKLIST_AFTER_ROTATION": True},
)
django.setup()

# These need the settings.
from django.contrib.auth.decorators import login_required
from django.contrib.auth.models import User
from django.contrib.auth.views import LoginView
from django.db import connection, models, transaction
from django.http import HttpResponse
from django.shortcuts import redirect, render
from django.urls import path


class Product(models.Model):  # type: ignore[misc]
    stock = models.IntegerField()

    class Meta:
        app_label = "shop"


class Sale(models.Model):  # type: ignore[misc]
    class Meta:
        app_label = "shop"


def sell(request: Any) -> Any:
    if request.method == "GET":
        return render(request, "form.html", {"stock": Product.objects.get().stock})

    shown = int(request.POST["stock"])
    # The defect: another user may have sold one since this user loaded the form.
    product = Product.objects.filter(stock=shown) if os.environ["HARNESS_DEFECT"] == "none" else Product.objects.all()
    with transaction.atomic():
        if not product.update(stock=shown - 1):
            return HttpResponse("the stock has changed", status=409)
        Sale.objects.create()
    return redirect("/sell/")


def set_up() -> None:
    call_command("migrate", verbosity=0)
    with connection.schema_editor() as editor:
        editor.create_model(Product)
        editor.create_model(Sale)
    Product.objects.create(stock=100_000)
    User.objects.create_user("ann", password="open-sesame")


urlpatterns = [path("login/", LoginView.as_view(template_name="form.html")), path("sell/", login_required(sell))]
if HAS_TOKENS:
    from rest_framework_simplejwt.views import TokenObtainPairView, TokenRefreshView

    urlpatterns += [path("token/", TokenObtainPairView.as_view()), path("refresh/", TokenRefreshView.as_view())]

if sys.argv[1] == "setup":
    set_up()
else:
    execute_from_command_line(sys.argv)
