FROM python:3.13-slim
RUN pip install --no-cache-dir 'django<6' gunicorn psycopg2-binary rq
RUN mkdir /uploads && chown 1000 /uploads
ENV DJANGO_SETTINGS_MODULE=shop.settings PYTHONUNBUFFERED=1
USER 1000
WORKDIR /app
COPY shop shop
