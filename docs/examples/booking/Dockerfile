FROM python:3.11-slim
RUN pip install psycopg psycopg-binary
COPY service.py /
ENTRYPOINT ["python3", "/service.py"]
