with bands as (select n as band, n * 10 as low, n * 10 + 5 as high from range(1000) t(n))
select band, count(*) as customers from customer left join bands on c_acctbal between low and high
group by band
